//! Finds what the machine lacks for a feature that needs Linux namespaces, and the remedy in this environment.
//!
//! A diagnosis starts processes, so callers make one only after a failure. See also `docs/reference/requirements.md`.
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports))]

use Requirement::*;
use serde::Serialize;
use std::collections::BTreeMap;
use std::env::consts::{ARCH, OS};
use std::fmt;
use std::fs::{self, File};
use std::process::{Command, Stdio};

const SECCOMP: &str = "--security-opt seccomp=unconfined";
const APPARMOR: &str = "--security-opt apparmor=unconfined";
const SYS_ADMIN: &str = "--cap-add SYS_ADMIN";
const UBUNTU: &str = "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0";
const DEBIAN: &str = "sudo sysctl kernel.unprivileged_userns_clone=1";
const LIMIT: &str = "sudo sysctl user.max_user_namespaces=15000";
const FILTER: &str = "Start schism outside the service or sandbox that restricts it.";
/// A pod can open a device only if it is privileged, or if the cluster has a plugin for that device.
const POD: [&str; 2] = [
    "securityContext: { privileged: true, runAsUser: 0, runAsNonRoot: false }",
    "kubectl label --overwrite namespace NAMESPACE pod-security.kubernetes.io/enforce=privileged",
];

/// A part of schism that does not work on every machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, strum::EnumString, strum::VariantNames)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Feature {
    /// Unmodified programs in the simulator, with disk faults.
    Programs,
    /// `Host::data_dir`.
    DataDir,
    /// Runs on the wall clock.
    Real,
    /// The sandbox of the course's grader.
    Grader,
}

impl Feature {
    /// Returns the name and the requirements. The first of them is the platform.
    fn row(self) -> (&'static str, &'static [Requirement]) {
        match self {
            Feature::Programs => (
                "unmodified programs",
                &[
                    Platform,
                    Namespaces,
                    Mounts,
                    Proc,
                    Personality,
                    Ptrace,
                    PidfdGetfd,
                    Fuse,
                ],
            ),
            Feature::DataDir => ("`host.data_dir()`", &[Linux, UtilLinux, Namespaces, Mounts, Fuse]),
            Feature::Real => ("`real`", &[Linux, UtilLinux, Iproute2, Namespaces, Mounts, Proc, Tun]),
            Feature::Grader => (
                "the grader's sandbox",
                &[Linux, UtilLinux, Namespaces, Mounts, Proc, SysAdmin],
            ),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Requirement {
    Linux,
    Platform,
    UtilLinux,
    Iproute2,
    Namespaces,
    Mounts,
    Proc,
    SysAdmin,
    Personality,
    Ptrace,
    PidfdGetfd,
    Fuse,
    Tun,
}

impl Requirement {
    /// Returns the name, the commands that meet the requirement on a machine, and the options that do so for a container.
    fn row(self) -> (&'static str, &'static [&'static str], &'static [&'static str]) {
        let is_set = |name: &str, value| read(&format!("/proc/sys/{name}")).trim() == value;
        // This setting also applies in an unconfined container, except to processes that have the capability.
        let is_ubuntu = is_set("kernel/apparmor_restrict_unprivileged_userns", "1");
        let is_yama = is_set("kernel/yama/ptrace_scope", "2") || is_set("kernel/yama/ptrace_scope", "3");
        let (users, mounts) = ("user namespaces", "mounts in a user namespace");
        match self {
            Linux => ("Linux", &["Use a virtual machine or another computer."], &[]),
            Platform => (
                "Linux 5.12 or later on x86-64",
                &["Use a virtual machine or another computer."],
                &[],
            ),
            UtilLinux => ("the package util-linux", &[], &[]),
            Iproute2 => ("the package iproute2", &[], &[]),
            Namespaces if is_ubuntu => (users, &[UBUNTU], &[SECCOMP, APPARMOR, SYS_ADMIN, "--user 0"]),
            Namespaces if is_set("kernel/unprivileged_userns_clone", "0") => (users, &[DEBIAN], &["--privileged"]),
            Namespaces if is_set("user/max_user_namespaces", "0") => (users, &[LIMIT], &[]),
            // Mounts cannot be checked in this case, and Docker's AppArmor profile forbids them.
            Namespaces => (users, &[FILTER], &[SECCOMP, APPARMOR]),
            Mounts if is_ubuntu => (mounts, &[UBUNTU], &[APPARMOR, SYS_ADMIN, "--user 0"]),
            Mounts => (mounts, &[FILTER], &[APPARMOR]),
            Proc => (
                "a new mount of /proc",
                &[FILTER],
                &["--security-opt systempaths=unconfined"],
            ),
            SysAdmin => ("CAP_SYS_ADMIN for root", &["Run schism as another user."], &[SYS_ADMIN]),
            Personality => ("personality(ADDR_NO_RANDOMIZE)", &[FILTER], &[SECCOMP]),
            Ptrace if is_yama => (
                "ptrace",
                &["sudo sysctl kernel.yama.ptrace_scope=1"],
                &["--cap-add SYS_PTRACE"],
            ),
            Ptrace => ("ptrace", &[FILTER], &[SECCOMP]),
            PidfdGetfd => ("pidfd_getfd", &[FILTER], &[SECCOMP]),
            Fuse => (
                "/dev/fuse (disks)",
                &["sudo modprobe fuse; sudo chmod 666 /dev/fuse"],
                &["--device /dev/fuse"],
            ),
            Tun => (
                "/dev/net/tun",
                &["sudo modprobe tun; sudo chmod 666 /dev/net/tun"],
                &["--device /dev/net/tun"],
            ),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "status", content = "reason")]
enum Status {
    Met,
    Missing(String),
    NotChecked(String),
}

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Environment {
    Kubernetes,
    Container,
    GithubActions,
    Machine,
}

fn detect_environment() -> Environment {
    let markers = ["/.dockerenv", "/run/.containerenv", "/run/systemd/container"];
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        Environment::Kubernetes
    } else if markers.iter().any(|path| fs::metadata(path).is_ok()) || is_proc_masked() {
        Environment::Container
    } else if std::env::var_os("GITHUB_ACTIONS").is_some() {
        Environment::GithubActions
    } else {
        Environment::Machine
    }
}

/// The status of each requirement of a feature, and the remedy for those that are missing.
#[derive(Debug, Serialize)]
pub struct Diagnosis {
    feature: Feature,
    environment: Environment,
    requirements: BTreeMap<Requirement, Status>,
    remedy: Vec<&'static str>,
}

impl Diagnosis {
    /// Checks each requirement of `feature`.
    pub fn new(feature: Feature) -> Diagnosis {
        #[cfg(target_os = "linux")]
        let requirements = BTreeMap::from_iter(feature.row().1.iter().map(|needed| (*needed, check(*needed))));
        #[cfg(not(target_os = "linux"))]
        let requirements = BTreeMap::from([(feature.row().1[0], Status::Missing(format!("this is {OS}")))]);
        let mut missing = Vec::from_iter(
            requirements
                .keys()
                .filter(|key| matches!(requirements[key], Status::Missing(_))),
        );
        let (mut environment, mut remedy) = (detect_environment(), Vec::new());
        // No setting helps on the wrong platform.
        if matches!(missing.first(), Some(Linux | Platform)) {
            (environment, missing) = (Environment::Machine, missing[..1].to_vec());
        }
        for requirement in missing {
            let (_, commands, options) = requirement.row();
            let lines = match environment {
                Environment::Kubernetes if !options.is_empty() => &POD,
                Environment::Kubernetes | Environment::Container => options,
                Environment::GithubActions | Environment::Machine => commands,
            };
            remedy.extend(Vec::from_iter(lines.iter().filter(|line| !remedy.contains(*line))));
        }
        Diagnosis {
            feature,
            environment,
            requirements,
            remedy,
        }
    }

    /// Returns whether all requirements are met, or `None` if none is missing but some could not be checked.
    pub fn is_met(&self) -> Option<bool> {
        let is_missing = self
            .requirements
            .values()
            .any(|status| matches!(status, Status::Missing(_)));
        if is_missing {
            Some(false)
        } else {
            self.requirements.values().all(|s| *s == Status::Met).then_some(true)
        }
    }

    /// Returns `true` if everything but a simulated disk would work.
    pub fn is_met_without_disk(&self) -> bool {
        self.requirements
            .iter()
            .all(|(requirement, status)| *requirement == Fuse || *status == Status::Met)
    }

    /// Returns the text of `error`, followed by this diagnosis unless all requirements are met.
    pub fn explain(&self, error: impl fmt::Display) -> String {
        if self.is_met() == Some(true) {
            error.to_string()
        } else {
            format!("{error}\n{self}")
        }
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Requirements of {}:", self.feature.row().0)?;
        for (requirement, status) in &self.requirements {
            match (requirement.row().0, status) {
                (name, Status::Met) => write!(f, "\n  ok           {name}")?,
                (name, Status::Missing(reason)) => write!(f, "\n  missing      {name}: {reason}")?,
                (name, Status::NotChecked(reason)) => write!(f, "\n  not checked  {name}: {reason}")?,
            }
        }
        f.write_str(match self.environment {
            _ if self.remedy.is_empty() => "",
            Environment::Kubernetes => "\nRemedy in Kubernetes, as the container's whole security context and a label:",
            Environment::Container => "\nRemedy in a container, as options of `docker run` or `podman run`:",
            Environment::GithubActions => "\nRemedy in GitHub Actions, as an earlier step of the job:",
            Environment::Machine => "\nRemedy on this machine:",
        })?;
        self.remedy.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}

/// Tries what the requirement is needed for.
#[cfg(target_os = "linux")]
fn check(requirement: Requirement) -> Status {
    use nix::sys::{personality, personality::Persona, ptrace};
    use rustix::process::{PidfdFlags, PidfdGetfdFlags, geteuid, getpid, pidfd_getfd, pidfd_open};
    let start = |program| Command::new(program).arg("-V").output();
    let open = |device| status(File::options().read(true).write(true).open(device));
    let copy_stdin = |process| pidfd_getfd(process, 0, PidfdGetfdFlags::empty());
    match requirement {
        Platform => {
            let release = read("/proc/sys/kernel/osrelease");
            let version: Vec<u32> = release.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
            let is_met = ARCH == "x86_64" && (version.is_empty() || version >= vec![5, 12]);
            if is_met {
                Status::Met
            } else {
                Status::Missing(format!("this is {OS} {} on {ARCH}", release.trim()))
            }
        }
        UtilLinux => status(start("unshare").and(start("setpriv"))),
        Iproute2 => status(start("ip")),
        Namespaces => unshare("--map-root-user"),
        Mounts if check(Namespaces) != Status::Met => Status::NotChecked("needs user namespaces".into()),
        Mounts => unshare("--map-root-user --mount"),
        Proc if check(Mounts) == Status::Met => unshare("--map-root-user --pid --fork --mount-proc"),
        Proc if is_proc_masked() => Status::Missing("other mounts cover parts of /proc".into()),
        Proc => Status::NotChecked("needs mounts".into()),
        SysAdmin if geteuid().is_root() => unshare("--ipc"), // Root grades without a user namespace.
        SysAdmin | Linux => Status::Met,
        Personality => status(personality::set(Persona::ADDR_NO_RANDOMIZE).and_then(personality::set)),
        Ptrace => match Command::new("cat").stdin(Stdio::piped()).spawn() {
            Ok(mut child) => {
                let traced = ptrace::seize(nix::unistd::Pid::from_raw(child.id() as i32), ptrace::Options::empty());
                let _ = child.kill().and_then(|()| child.wait());
                status(traced)
            }
            Err(error) => Status::NotChecked(format!("cannot start `cat`: {error}")),
        },
        PidfdGetfd => status(pidfd_open(getpid(), PidfdFlags::empty()).and_then(copy_stdin)),
        Fuse => open("/dev/fuse"),
        Tun => open("/dev/net/tun"),
    }
}

fn status<T>(result: Result<T, impl Into<std::io::Error>>) -> Status {
    result.map_or_else(|error| Status::Missing(error.into().to_string()), |_| Status::Met)
}

/// Runs `unshare`, because a process with several threads cannot create a user namespace itself.
fn unshare(options: &str) -> Status {
    match Command::new("unshare").args(options.split(' ')).arg("true").output() {
        Ok(output) if output.status.success() => Status::Met,
        Ok(output) => Status::Missing(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(_) => Status::NotChecked("needs `unshare` from util-linux".into()),
    }
}

/// Returns `true` if `/proc/sys` is a separate mount, as in every container that is not privileged.
fn is_proc_masked() -> bool {
    read("/proc/self/mountinfo").contains(" /proc/sys ")
}

/// Returns the text of a file, or nothing if it cannot be read.
fn read(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}
