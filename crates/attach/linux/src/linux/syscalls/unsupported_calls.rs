//! Records the calls that the simulator refuses or approximates, so that the report of a failure can name them.

use super::{Call, Fd, decode, match_call};
use crate::linux::thread::{SyscallError, Thread};
use crate::linux::{constant_names, remedies, socket_options};
use nix::errno::Errno;
use nix::libc;
use schism_sim::host::unsupported_calls::{CallTreatment, UnsupportedCall};
use syscalls::Sysno;

impl Thread {
    /// Fails a call that the simulator does not implement, and records this for the report. `name` has the arguments
    /// that select the feature, if the call has others that work, as in `futex(FUTEX_LOCK_PI)`.
    pub(super) fn refuse<T>(&self, name: &str, errno: Errno) -> Result<T, SyscallError> {
        self.refuse_with_remedy(name, remedies::NOT_SIMULATED, errno)
    }

    /// Like [`Thread::refuse`], with one of the [`remedies`] that is more specific.
    pub(super) fn refuse_with_remedy<T>(&self, name: &str, remedy: &str, errno: Errno) -> Result<T, SyscallError> {
        self.record(CallTreatment::Refused, name, remedy);
        Err(errno.into())
    }

    /// Like [`Thread::refuse`], for a call that programs try routinely because some real machines lack it too.
    pub(super) fn refuse_with_fallback<T>(&self, name: &str, errno: Errno) -> Result<T, SyscallError> {
        self.note_routine_call(CallTreatment::RefusedWithFallback, name, remedies::USE_FALLBACK);
        Err(errno.into())
    }

    /// Notes a call that is reported only if the process fails soon afterwards.
    pub(super) fn note_routine_call(&self, treatment: CallTreatment, name: &str, remedy: &'static str) {
        let mut routine_calls = self.process.routine_calls.borrow_mut();
        routine_calls.add(self.tracee, name, treatment, remedy);
    }

    fn record(&self, treatment: CallTreatment, name: &str, remedy: &str) {
        self.machine.record_unsupported_call(UnsupportedCall {
            treatment,
            name: name.to_owned(),
            remedy: remedy.to_owned(),
        });
    }

    /// Returns the name of the current call with `arguments`, for code that several calls share.
    pub(super) fn name_with(&self, arguments: impl std::fmt::Display) -> String {
        let registers = self.registers.expect("the thread should be in a system call");
        let number = Sysno::new(registers.orig_rax as usize).expect("only known calls have handlers");
        format!("{}({arguments})", number.name())
    }

    /// Records `call`, which has succeeded, if the simulator only approximates it.
    pub(super) fn record_approximation(&self, call: Call) {
        if let Some((name, remedy)) = self.lasting_approximation(call) {
            self.record(CallTreatment::Approximated, &name, remedy);
        } else if matches!(call.number, Sysno::getrusage | Sysno::times) {
            self.note_routine_call(CallTreatment::Approximated, call.number.name(), remedies::CPU_TIME);
        }
    }

    /// Returns the name and the remedy of `call` if a program may miss its effect at any later time.
    fn lasting_approximation(&self, call: Call) -> Option<(String, &'static str)> {
        let plain_name = || call.number.name().to_owned();
        let is_simulated = |fd| self.process.file(fd).is_some();

        match_call!(call, {
            sched_setscheduler(_pid: i32, policy: i32) =>
                Some((self.name_with(constant_names::scheduling_policy(policy)), remedies::SCHEDULING)),
            sched_setaffinity() | sched_setparam() | setpriority() | ioprio_set() =>
                Some((plain_name(), remedies::SCHEDULING)),
            chown() | fchown() | lchown() | fchownat() | setuid() | setreuid() | setresuid() | setgid() | setregid()
            | setresgid() | setgroups() => Some((plain_name(), remedies::ONE_USER)),

            setsockopt(fd: Fd, level: i32, name: i32) => {
                let file = self.process.file(fd)?;
                let is_ignored = socket_options::is_ignored((level, name), &file.option((level, name))?);
                is_ignored.then(|| (self.name_with(constant_names::socket_option((level, name))), remedies::NO_EFFECT))
            },
            getsockopt(fd: Fd, level: i32, name: i32) => {
                let was_set = self.process.file(fd)?.option((level, name)).is_some();
                let is_missing = !was_set && !socket_options::has_real_default((level, name));
                is_missing
                    .then(|| (self.name_with(constant_names::socket_option((level, name))), remedies::PARTIAL_RESULT))
            },
            fcntl(fd: Fd, command: i32, flags: i32) => {
                let arguments = match command {
                    libc::F_SETPIPE_SZ => "F_SETPIPE_SZ",
                    libc::F_SETFL if flags & libc::O_ASYNC != 0 => "F_SETFL, O_ASYNC",
                    _ => return None,
                };
                is_simulated(fd).then(|| (self.name_with(arguments), remedies::NO_EFFECT))
            },
            ioctl(fd: Fd, request: u32) => {
                let requests_signals = u64::from(request) == libc::FIOASYNC && is_simulated(fd);
                requests_signals.then(|| (self.name_with("FIOASYNC"), remedies::NO_EFFECT))
            },
            _ => None,
        })
    }

    /// Refuses a socket of a family, type or protocol that is not simulated.
    pub(super) fn refuse_socket<T>(&self, family: i32, socket_type: i32, protocol: i32) -> Result<T, SyscallError> {
        let name = self.name_with(constant_names::socket_arguments(family, socket_type, protocol));
        let errno = match family {
            libc::AF_INET | libc::AF_INET6 | libc::AF_NETLINK => Errno::EPROTONOSUPPORT,
            _ => Errno::EAFNOSUPPORT,
        };

        match (family, socket_type, protocol) {
            // Programs try protocols such as MPTCP and SCTP, which many kernels lack.
            (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM, _) => self.refuse_with_fallback(&name, errno),
            // Tools such as `ss` then read the tables in `/proc/net`.
            (libc::AF_NETLINK, _, libc::NETLINK_SOCK_DIAG) => self.refuse_with_fallback(&name, errno),
            (libc::AF_NETLINK, ..) => self.refuse(&name, errno),
            (libc::AF_PACKET, ..) | (_, libc::SOCK_RAW, _) => {
                self.refuse_with_remedy(&name, remedies::RAW_SOCKET, errno)
            }
            _ => self.refuse_with_remedy(&name, remedies::PROTOCOL, errno),
        }
    }

    /// Refuses to set or get a socket option that is not simulated.
    pub(super) fn refuse_option<T>(&self, key: socket_options::OptionKey) -> Result<T, SyscallError> {
        let name = self.name_with(constant_names::socket_option(key));
        match key {
            // These options would merge or split datagrams. Programs probe for them.
            (libc::SOL_UDP, libc::UDP_GRO | libc::UDP_SEGMENT) => self.refuse_with_fallback(&name, Errno::ENOPROTOOPT),
            // These only improve the error messages of tools such as `ip`.
            (libc::SOL_NETLINK, libc::NETLINK_EXT_ACK | libc::NETLINK_CAP_ACK | libc::NETLINK_GET_STRICT_CHK) => {
                self.refuse_with_fallback(&name, Errno::ENOPROTOOPT)
            }
            _ if socket_options::concerns_multicast(key) => {
                self.refuse_with_remedy(&name, remedies::MULTICAST, Errno::ENOPROTOOPT)
            }
            _ => self.refuse(&name, Errno::ENOPROTOOPT),
        }
    }

    /// Refuses a timer on the clock of CPU time that has this name.
    pub(super) fn refuse_cpu_timer<T>(&self, clock: &str) -> Result<T, SyscallError> {
        self.refuse_with_remedy(&self.name_with(clock), remedies::CPU_TIME, Errno::EINVAL)
    }

    /// Refuses a request of netdevice(7) or a similar one.
    pub(super) fn refuse_network_ioctl<T>(&self, request: u32) -> Result<T, SyscallError> {
        let remedy = match u64::from(request) {
            libc::SIOCSIFADDR | libc::SIOCDIFADDR => remedies::SECOND_ADDRESS,
            libc::SIOCADDMULTI | libc::SIOCDELMULTI => remedies::MULTICAST,
            libc::SIOCOUTQNSD => remedies::NOT_SIMULATED,
            _ => remedies::INTERFACES,
        };
        self.refuse_with_remedy(
            &self.name_with(constant_names::socket_ioctl(request)),
            remedy,
            Errno::EINVAL,
        )
    }

    /// Refuses a `request` of rtnetlink(7).
    pub(super) fn refuse_routing_request<T>(&self, request: &[u8]) -> Result<T, SyscallError> {
        /// The field `nlmsg_type` of `struct nlmsghdr`.
        const TYPE_FIELD: std::ops::Range<usize> = 4..6;

        let kind = request.get(TYPE_FIELD).map_or(0, bytemuck::pod_read_unaligned::<u16>);
        let name = self.name_with(format_args!("AF_NETLINK, {}", constant_names::routing_request(kind)));
        let remedy = match kind {
            // etcd and others look for the default route, which some real machines lack too.
            libc::RTM_GETROUTE => return self.refuse_with_fallback(&name, Errno::EOPNOTSUPP),
            libc::RTM_NEWADDR | libc::RTM_DELADDR => remedies::SECOND_ADDRESS,
            _ => remedies::INTERFACES,
        };
        self.refuse_with_remedy(&name, remedy, Errno::EOPNOTSUPP)
    }
}
