//! The names of the kernel's constants, for messages. Each function returns the number of a constant that it does not know.

use super::socket_options::OptionKey;
use nix::libc::*;

/// Returns the name of the listed constant that equals `value`.
macro_rules! name_of {
    ($value:expr; $($constant:ident),* $(,)?) => {{
        let names: &[(i64, &str)] = &[$(($constant as i64, stringify!($constant))),*];
        let value = i64::from($value);
        let known = names.iter().find(|(constant, _)| *constant == value);
        known.map_or_else(|| value.to_string(), |(_, name)| (*name).to_owned())
    }};
}

// The `libc` crate lacks these.
const SIOCATMARK: u32 = 0x8905;
const SIOCGSTAMP: u32 = 0x8906;
const IOCB_CMD_POLL: u16 = 5;
const IOCB_CMD_NOOP: u16 = 6;
const IPPROTO_OSPF: i32 = 89;
const IPPROTO_VRRP: i32 = 112;

/// Returns the arguments of socket(2), such as `AF_INET, SOCK_RAW, IPPROTO_ICMP`. `socket_type` has no flags.
pub(super) fn socket_arguments(family: i32, socket_type: i32, protocol: i32) -> String {
    let family_name = name_of!(family;
        AF_UNSPEC, AF_UNIX, AF_INET, AF_AX25, AF_IPX, AF_APPLETALK, AF_NETROM, AF_BRIDGE, AF_ATMPVC, AF_X25, AF_INET6,
        AF_ROSE, AF_KEY, AF_NETLINK, AF_PACKET, AF_ATMSVC, AF_RDS, AF_PPPOX, AF_LLC, AF_IB, AF_MPLS, AF_CAN, AF_TIPC,
        AF_BLUETOOTH, AF_IUCV, AF_RXRPC, AF_ISDN, AF_PHONET, AF_IEEE802154, AF_CAIF, AF_ALG, AF_NFC, AF_VSOCK, AF_XDP);
    let type_name = name_of!(socket_type; SOCK_STREAM, SOCK_DGRAM, SOCK_RAW, SOCK_RDM, SOCK_SEQPACKET, SOCK_DCCP);

    let protocol_name = match family {
        AF_NETLINK => name_of!(protocol;
            NETLINK_ROUTE, NETLINK_USERSOCK, NETLINK_SOCK_DIAG, NETLINK_NFLOG, NETLINK_XFRM, NETLINK_SELINUX,
            NETLINK_ISCSI, NETLINK_AUDIT, NETLINK_FIB_LOOKUP, NETLINK_CONNECTOR, NETLINK_NETFILTER,
            NETLINK_KOBJECT_UEVENT, NETLINK_GENERIC, NETLINK_RDMA, NETLINK_CRYPTO),
        AF_INET | AF_INET6 if protocol != 0 => name_of!(protocol;
            IPPROTO_ICMP, IPPROTO_IGMP, IPPROTO_IPIP, IPPROTO_TCP, IPPROTO_UDP, IPPROTO_DCCP, IPPROTO_GRE, IPPROTO_ESP,
            IPPROTO_AH, IPPROTO_ICMPV6, IPPROTO_OSPF, IPPROTO_PIM, IPPROTO_VRRP, IPPROTO_SCTP, IPPROTO_UDPLITE,
            IPPROTO_RAW, IPPROTO_MPTCP),
        // No protocol of another family is simulated, so it does not matter.
        _ => return format!("{family_name}, {type_name}"),
    };
    format!("{family_name}, {type_name}, {protocol_name}")
}

/// Returns the level and the name of a socket option, such as `IPPROTO_IP, IP_TOS`.
pub(super) fn socket_option((level, option): OptionKey) -> String {
    let level_name = name_of!(level;
        SOL_SOCKET, IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, IPPROTO_UDP, IPPROTO_SCTP, IPPROTO_ICMPV6, SOL_RAW,
        SOL_PACKET, SOL_NETLINK, SOL_TLS);

    let option_name = match level {
        SOL_SOCKET => name_of!(option;
            SO_DEBUG, SO_TYPE, SO_ERROR, SO_DONTROUTE, SO_BROADCAST, SO_OOBINLINE, SO_NO_CHECK, SO_PRIORITY, SO_LINGER,
            SO_BSDCOMPAT, SO_PEERCRED, SO_RCVLOWAT, SO_SNDLOWAT, SO_BINDTODEVICE, SO_ATTACH_FILTER, SO_DETACH_FILTER,
            SO_PEERNAME, SO_TIMESTAMP, SO_ACCEPTCONN, SO_PEERSEC, SO_PASSSEC, SO_TIMESTAMPNS, SO_MARK, SO_TIMESTAMPING,
            SO_PROTOCOL, SO_DOMAIN, SO_RXQ_OVFL, SO_WIFI_STATUS, SO_PEEK_OFF, SO_NOFCS, SO_LOCK_FILTER,
            SO_SELECT_ERR_QUEUE, SO_BUSY_POLL, SO_MAX_PACING_RATE, SO_INCOMING_CPU, SO_ATTACH_BPF,
            SO_ATTACH_REUSEPORT_CBPF, SO_ATTACH_REUSEPORT_EBPF, SO_MEMINFO, SO_INCOMING_NAPI_ID, SO_COOKIE,
            SO_PEERGROUPS, SO_ZEROCOPY, SO_TXTIME, SO_BINDTOIFINDEX),
        IPPROTO_IP => name_of!(option;
            IP_TOS, IP_TTL, IP_HDRINCL, IP_OPTIONS, IP_ROUTER_ALERT, IP_RECVOPTS, IP_RETOPTS, IP_MTU_DISCOVER,
            IP_RECVERR, IP_RECVTTL, IP_RECVTOS, IP_MTU, IP_IPSEC_POLICY, IP_XFRM_POLICY, IP_PASSSEC, IP_TRANSPARENT,
            IP_RECVORIGDSTADDR, IP_MINTTL, IP_NODEFRAG, IP_CHECKSUM, IP_BIND_ADDRESS_NO_PORT, IP_RECVFRAGSIZE,
            IP_MULTICAST_IF, IP_MULTICAST_TTL, IP_MULTICAST_LOOP, IP_ADD_MEMBERSHIP, IP_DROP_MEMBERSHIP,
            IP_UNBLOCK_SOURCE, IP_BLOCK_SOURCE, IP_ADD_SOURCE_MEMBERSHIP, IP_DROP_SOURCE_MEMBERSHIP, IP_MSFILTER,
            MCAST_JOIN_GROUP, MCAST_BLOCK_SOURCE, MCAST_UNBLOCK_SOURCE, MCAST_LEAVE_GROUP, MCAST_JOIN_SOURCE_GROUP,
            MCAST_LEAVE_SOURCE_GROUP, MCAST_MSFILTER, IP_MULTICAST_ALL, IP_UNICAST_IF),
        IPPROTO_IPV6 => name_of!(option;
            IPV6_ADDRFORM, IPV6_CHECKSUM, IPV6_UNICAST_HOPS, IPV6_MULTICAST_IF, IPV6_MULTICAST_HOPS,
            IPV6_MULTICAST_LOOP, IPV6_ADD_MEMBERSHIP, IPV6_DROP_MEMBERSHIP, IPV6_ROUTER_ALERT, IPV6_MTU_DISCOVER,
            IPV6_MTU, IPV6_RECVERR, IPV6_MULTICAST_ALL, MCAST_JOIN_GROUP, MCAST_BLOCK_SOURCE, MCAST_UNBLOCK_SOURCE,
            MCAST_LEAVE_GROUP, MCAST_JOIN_SOURCE_GROUP, MCAST_LEAVE_SOURCE_GROUP, MCAST_MSFILTER, IPV6_PKTINFO,
            IPV6_RECVHOPLIMIT, IPV6_RECVPATHMTU, IPV6_DONTFRAG, IPV6_RECVTCLASS, IPV6_TCLASS, IPV6_AUTOFLOWLABEL,
            IPV6_ADDR_PREFERENCES, IPV6_MINHOPCOUNT, IPV6_RECVORIGDSTADDR, IPV6_TRANSPARENT, IPV6_UNICAST_IF),
        IPPROTO_TCP => name_of!(option;
            TCP_MAXSEG, TCP_SYNCNT, TCP_LINGER2, TCP_DEFER_ACCEPT, TCP_WINDOW_CLAMP, TCP_INFO, TCP_CONGESTION,
            TCP_MD5SIG, TCP_THIN_LINEAR_TIMEOUTS, TCP_THIN_DUPACK, TCP_REPAIR, TCP_FASTOPEN, TCP_TIMESTAMP,
            TCP_NOTSENT_LOWAT, TCP_CC_INFO, TCP_SAVE_SYN, TCP_FASTOPEN_CONNECT, TCP_ULP, TCP_MD5SIG_EXT,
            TCP_FASTOPEN_KEY, TCP_FASTOPEN_NO_COOKIE, TCP_ZEROCOPY_RECEIVE, TCP_INQ),
        IPPROTO_UDP => name_of!(option; UDP_CORK, UDP_ENCAP, UDP_NO_CHECK6_TX, UDP_NO_CHECK6_RX, UDP_SEGMENT, UDP_GRO),
        SOL_NETLINK => name_of!(option;
            NETLINK_ADD_MEMBERSHIP, NETLINK_DROP_MEMBERSHIP, NETLINK_PKTINFO, NETLINK_BROADCAST_ERROR,
            NETLINK_NO_ENOBUFS, NETLINK_LISTEN_ALL_NSID, NETLINK_LIST_MEMBERSHIPS, NETLINK_CAP_ACK, NETLINK_EXT_ACK,
            NETLINK_GET_STRICT_CHK),
        _ => option.to_string(),
    };
    format!("{level_name}, {option_name}")
}

/// Returns the name of a request of ioctl(2) for a socket.
pub(super) fn socket_ioctl(request: u32) -> String {
    name_of!(request;
        SIOCATMARK, SIOCGSTAMP, SIOCADDRT, SIOCDELRT, SIOCSIFLINK, SIOCSIFFLAGS, SIOCSIFADDR, SIOCGIFDSTADDR,
        SIOCSIFDSTADDR, SIOCSIFBRDADDR, SIOCSIFNETMASK, SIOCGIFMETRIC, SIOCSIFMETRIC, SIOCSIFMTU, SIOCSIFNAME,
        SIOCSIFHWADDR, SIOCGIFSLAVE, SIOCSIFSLAVE, SIOCADDMULTI, SIOCDELMULTI, SIOCSIFPFLAGS, SIOCGIFPFLAGS,
        SIOCDIFADDR, SIOCGIFCOUNT, SIOCGIFTXQLEN, SIOCSIFTXQLEN, SIOCETHTOOL, SIOCGMIIPHY, SIOCGMIIREG, SIOCOUTQNSD,
        SIOCDARP, SIOCGARP, SIOCSARP, SIOCGIFMAP, SIOCSIFMAP, SIOCSHWTSTAMP, SIOCGHWTSTAMP)
}

/// Returns the name of the type of a request of rtnetlink(7).
pub(super) fn routing_request(kind: u16) -> String {
    name_of!(kind;
        RTM_NEWLINK, RTM_DELLINK, RTM_GETLINK, RTM_SETLINK, RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR, RTM_NEWROUTE,
        RTM_DELROUTE, RTM_GETROUTE, RTM_NEWNEIGH, RTM_DELNEIGH, RTM_GETNEIGH, RTM_NEWRULE, RTM_DELRULE, RTM_GETRULE,
        RTM_NEWQDISC, RTM_DELQDISC, RTM_GETQDISC, RTM_NEWTCLASS, RTM_NEWTFILTER)
}

/// Returns the name of an operation of futex(2), which has no flags.
pub(super) fn futex_operation(operation: i32) -> String {
    name_of!(operation;
        FUTEX_FD, FUTEX_REQUEUE, FUTEX_CMP_REQUEUE, FUTEX_WAKE_OP, FUTEX_LOCK_PI, FUTEX_UNLOCK_PI, FUTEX_TRYLOCK_PI,
        FUTEX_WAIT_REQUEUE_PI, FUTEX_CMP_REQUEUE_PI, FUTEX_LOCK_PI2)
}

pub(super) fn scheduling_policy(policy: i32) -> String {
    name_of!(policy & !SCHED_RESET_ON_FORK; SCHED_OTHER, SCHED_FIFO, SCHED_RR, SCHED_BATCH, SCHED_IDLE, SCHED_DEADLINE)
}

pub(super) fn aio_command(opcode: u16) -> String {
    name_of!(opcode; IOCB_CMD_POLL, IOCB_CMD_NOOP)
}

pub(super) fn interval_timer(which: i32) -> String {
    name_of!(which; ITIMER_REAL, ITIMER_VIRTUAL, ITIMER_PROF)
}

/// Returns the name of a clock that measures CPU time. libc passes these clocks as negative IDs, which are not constants.
pub(super) fn cpu_clock(clock_id: i32) -> String {
    const PER_THREAD_BIT: i32 = 4;
    let named = match clock_id {
        0.. => clock_id,
        _ if clock_id & PER_THREAD_BIT != 0 => CLOCK_THREAD_CPUTIME_ID,
        _ => CLOCK_PROCESS_CPUTIME_ID,
    };
    name_of!(named; CLOCK_PROCESS_CPUTIME_ID, CLOCK_THREAD_CPUTIME_ID)
}
