x-member: &member
  image: etcd:3.4
  command: >
    sh -c 'exec etcd --name $$(hostname) --data-dir /var/lib/store/db
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$(hostname):2379
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$(hostname):2380
    --initial-cluster db1=http://db1:2380,db2=http://db2:2380,db3=http://db3:2380'
  environment: { ETCD_SNAPSHOT_COUNT: "1000" }
  volumes: [/var/lib/store]

services:
  db1: { <<: *member, hostname: db1 }
  db2: { <<: *member, hostname: db2 }
  db3: { <<: *member, hostname: db3 }
  gateway:
    image: etcd:3.4
    command: etcd gateway start --endpoints db1:2379,db2:2379,db3:2379 --listen-addr 0.0.0.0:2379 --retry-delay 1s
    depends_on: [db1, db2, db3]
    ports: ["2379:2379"]
