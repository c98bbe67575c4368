//! The system files and adapters of third-party stores, from `sims/stores/`.

/// Embeds files from a directory as (name, contents) pairs.
macro_rules! embed {
    ($directory:literal, $extension:literal: $($name:literal),*) => {
        &[$(($name, include_sim!("stores/", $directory, "/", $name, $extension))),*]
    };
}

/// The system files, as (name, TOML text) pairs.
pub static SYSTEM_FILES: &[(&str, &str)] = embed!("systems", ".toml":
    "corosync", "etcd", "etcd-local-reads", "etcd-lock", "etcd-pre-vote",
    "mongodb", "mongodb-defaults", "mongodb-defaults-w1", "mongodb-linearizable", "mongodb-w1",
    "nats", "nats-alone", "nats-always", "ovsdb", "patroni", "postgres", "postgres-async", "postgres-standby",
    "postgres-standby-sync", "rabbitmq",
    "redis", "redis-always", "redis-cluster", "redis-everysec", "redis-sentinel", "redis-sentinel-min-replicas",
    "zookeeper", "zookeeper-lock");

/// The Python modules that adapters may import, as (name, source) pairs.
pub static PYTHON_MODULES: &[(&str, &str)] = embed!("adapters", ".py":
    "schism_adapter", "mongodb_adapter", "ovsdb_adapter", "postgres_adapter", "rabbitmq_adapter", "zookeeper_adapter");
