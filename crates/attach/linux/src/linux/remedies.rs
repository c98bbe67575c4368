//! What the simulator lacks for a call that it refuses or approximates, and what the user can do about it.
//!
//! The network of a run on the wall clock only forwards IPv4 packets to the address of a host, so that is no remedy for
//! the features that need more.

pub(super) const NOT_SIMULATED: &str =
    "it is not simulated; disable the feature that needs it, or run on the wall clock with `schism real`";
pub(super) const USE_FALLBACK: &str =
    "libraries usually do without it; to see whether the program can, run on the wall clock with `schism real`";
pub(super) const HIDDEN_PROC_FILE: &str =
    "most of /proc is hidden; disable the feature that reads it, or run on the wall clock with `schism real`";

pub(super) const RAW_SOCKET: &str = "raw sockets are not simulated; configure the program to use TCP or UDP";
pub(super) const PROTOCOL: &str =
    "this protocol is not simulated; configure the program to use TCP, UDP or Unix sockets";
pub(super) const MULTICAST: &str = "multicast and broadcast are not simulated; list the addresses of the peers instead";
pub(super) const IPV6_ADDRESS: &str = "IPv6 addresses other than [::] are not simulated; use IPv4";
pub(super) const SECOND_ADDRESS: &str =
    "a host cannot get a second address, or change its own; let clients use the address of each node";
pub(super) const INTERFACES: &str = "a host has fixed interfaces and no routes; disable the feature that manages them";

pub(super) const NO_EFFECT: &str =
    "it has no effect; if the program needs one, run on the wall clock with `schism real`";
pub(super) const PARTIAL_RESULT: &str =
    "most or all of its result is zero; if the program needs it, run on the wall clock with `schism real`";
pub(super) const SCHEDULING: &str =
    "the seed schedules the threads, so it has no effect; if the program checks that, disable the setting";
pub(super) const ONE_USER: &str =
    "a host has one user, so IDs grant and deny no access; if the program checks permissions, disable that";
pub(super) const CPU_TIME: &str =
    "CPU time is not simulated; disable the feature that measures it, or run on the wall clock with `schism real`";
