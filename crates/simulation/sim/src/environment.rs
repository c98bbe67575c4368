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
    fn name(self) -> &'static str {
        match self {
            Feature::Programs => "unmodified programs",
            Feature::DataDir => "`host.data_dir()`",
            Feature::Real => "`real`",
            Feature::Grader => "the grader's sandbox",
        }
    }

    /// Returns the requirements. The first of them is the platform.
    fn requirements(self) -> &'static [Requirement] {
        match self {
            Feature::Programs => &[
                Platform,
                Namespaces,
                Mounts,
                Proc,
                Personality,
                Ptrace,
                PidfdGetfd,
                Fuse,
            ],
            Feature::DataDir => &[Linux, UtilLinux, Namespaces, Mounts, Fuse],
            Feature::Real => &[Linux, UtilLinux, Iproute2, Namespaces, Mounts, Proc, Tun],
            Feature::Grader => &[Linux, UtilLinux, Namespaces, Mounts, Proc, SysAdmin, UserIds],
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
    UserIds,
    Personality,
    Ptrace,
    PidfdGetfd,
    Fuse,
    Tun,
}

impl Requirement {
    fn name(self) -> &'static str {
        match self {
            Linux => "Linux",
            Platform => "Linux 5.12 or later on x86-64",
            UtilLinux => "the package util-linux",
            Iproute2 => "the package iproute2",
            Namespaces => "user namespaces",
            Mounts => "mounts in a user namespace",
            Proc => "a new mount of /proc",
            SysAdmin => "CAP_SYS_ADMIN for root",
            UserIds => "all user IDs for root",
            Personality => "personality(ADDR_NO_RANDOMIZE)",
            Ptrace => "ptrace",
            PidfdGetfd => "pidfd_getfd",
            Fuse => "/dev/fuse (disks)",
            Tun => "/dev/net/tun",
        }
    }

    /// Returns the lines of advice that meet the requirement in `environment`.
    fn remedy(self, environment: Environment) -> &'static [&'static str] {
        match environment {
            Environment::Kubernetes if self.container_options().is_empty() => &[],
            Environment::Kubernetes => &POD,
            Environment::Container => self.container_options(),
            Environment::GithubActions | Environment::Machine => self.machine_commands(),
        }
    }

    /// Returns the commands that meet the requirement outside a container.
    fn machine_commands(self) -> &'static [&'static str] {
        match self {
            Linux | Platform => &["Use a virtual machine or another computer."],
            UtilLinux | Iproute2 => &[],
            Namespaces | Mounts if ubuntu_restricts_namespaces() => &[UBUNTU],
            Namespaces if debian_restricts_namespaces() => &[DEBIAN],
            Namespaces if is_namespace_limit_zero() => &[LIMIT],
            Ptrace if yama_restricts_ptrace() => &["sudo sysctl kernel.yama.ptrace_scope=1"],
            Namespaces | Mounts | Proc | Personality | Ptrace | PidfdGetfd => &[FILTER],
            SysAdmin | UserIds => &["Run schism as another user."],
            Fuse => &["sudo modprobe fuse; sudo chmod 666 /dev/fuse"],
            Tun => &["sudo modprobe tun; sudo chmod 666 /dev/net/tun"],
        }
    }

    /// Returns the options of `docker run` that meet the requirement.
    fn container_options(self) -> &'static [&'static str] {
        match self {
            Linux | Platform | UtilLinux | Iproute2 => &[],
            Namespaces if ubuntu_restricts_namespaces() => &[SECCOMP, APPARMOR, SYS_ADMIN, "--user 0"],
            Namespaces if debian_restricts_namespaces() => &["--privileged"],
            Namespaces if is_namespace_limit_zero() => &[],
            // Mounts cannot be checked in this case, and Docker's AppArmor profile forbids them.
            Namespaces => &[SECCOMP, APPARMOR],
            Mounts if ubuntu_restricts_namespaces() => &[APPARMOR, SYS_ADMIN, "--user 0"],
            Mounts => &[APPARMOR],
            Proc => &["--security-opt systempaths=unconfined"],
            SysAdmin => &[SYS_ADMIN],
            UserIds => &["--user 1000"],
            Ptrace if yama_restricts_ptrace() => &["--cap-add SYS_PTRACE"],
            Personality | Ptrace | PidfdGetfd => &[SECCOMP],
            Fuse => &["--device /dev/fuse"],
            Tun => &["--device /dev/net/tun"],
        }
    }
}

/// This setting also applies in an unconfined container, except to processes that have `CAP_SYS_ADMIN`.
fn ubuntu_restricts_namespaces() -> bool {
    sysctl("kernel/apparmor_restrict_unprivileged_userns") == "1"
}

fn debian_restricts_namespaces() -> bool {
    sysctl("kernel/unprivileged_userns_clone") == "0"
}

fn is_namespace_limit_zero() -> bool {
    sysctl("user/max_user_namespaces") == "0"
}

fn yama_restricts_ptrace() -> bool {
    matches!(sysctl("kernel/yama/ptrace_scope").as_str(), "2" | "3")
}

fn sysctl(name: &str) -> String {
    read(&format!("/proc/sys/{name}")).trim().to_owned()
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
        let requirements = check_all(feature.requirements());
        let mut missing: Vec<Requirement> = requirements
            .iter()
            .filter(|(_, status)| matches!(status, Status::Missing(_)))
            .map(|(requirement, _)| *requirement)
            .collect();
        let mut environment = detect_environment();

        // No setting helps on the wrong platform.
        if matches!(missing.first(), Some(Linux | Platform)) {
            environment = Environment::Machine;
            missing.truncate(1);
        }

        let mut remedy = Vec::new();
        for requirement in missing {
            for line in requirement.remedy(environment) {
                if !remedy.contains(line) {
                    remedy.push(*line);
                }
            }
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
            return Some(false);
        }

        let is_all_met = self.requirements.values().all(|status| *status == Status::Met);
        is_all_met.then_some(true)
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
        write!(f, "Requirements of {}:", self.feature.name())?;
        for (requirement, status) in &self.requirements {
            let name = requirement.name();
            match status {
                Status::Met => write!(f, "\n  ok           {name}")?,
                Status::Missing(reason) => write!(f, "\n  missing      {name}: {reason}")?,
                Status::NotChecked(reason) => write!(f, "\n  not checked  {name}: {reason}")?,
            }
        }

        if self.remedy.is_empty() {
            return Ok(());
        }

        f.write_str(match self.environment {
            Environment::Kubernetes => "\nRemedy in Kubernetes, as the container's whole security context and a label:",
            Environment::Container => "\nRemedy in a container, as options of `docker run` or `podman run`:",
            Environment::GithubActions => "\nRemedy in GitHub Actions, as an earlier step of the job:",
            Environment::Machine => "\nRemedy on this machine:",
        })?;
        for line in &self.remedy {
            write!(f, "\n  {line}")?;
        }

        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn check_all(requirements: &[Requirement]) -> BTreeMap<Requirement, Status> {
    let mut statuses = BTreeMap::new();
    for requirement in requirements {
        statuses.insert(*requirement, check(*requirement));
    }
    statuses
}

/// Reports only the platform, which is the first requirement.
#[cfg(not(target_os = "linux"))]
fn check_all(requirements: &[Requirement]) -> BTreeMap<Requirement, Status> {
    BTreeMap::from([(requirements[0], Status::Missing(format!("this is {OS}")))])
}

/// Tries what the requirement is needed for.
#[cfg(target_os = "linux")]
fn check(requirement: Requirement) -> Status {
    use nix::sys::{personality, personality::Persona};
    use rustix::process::{PidfdFlags, PidfdGetfdFlags, geteuid, getpid, pidfd_getfd, pidfd_open};

    let start = |program| Command::new(program).arg("-V").output();
    let open = |device| status(File::options().read(true).write(true).open(device));
    let copy_stdin = |process| pidfd_getfd(process, 0, PidfdGetfdFlags::empty());

    match requirement {
        Platform => check_platform(),
        UtilLinux => status(start("unshare").and(start("setpriv"))),
        Iproute2 => status(start("ip")),
        Namespaces => unshare("--map-root-user"),
        Mounts if check(Namespaces) != Status::Met => Status::NotChecked("needs user namespaces".into()),
        Mounts => unshare("--map-root-user --mount"),
        Proc if check(Mounts) == Status::Met => unshare("--map-root-user --pid --fork --mount-proc"),
        Proc if is_proc_masked() => Status::Missing("other mounts cover parts of /proc".into()),
        Proc => Status::NotChecked("needs mounts".into()),
        SysAdmin if geteuid().is_root() => unshare("--ipc"), // Root grades without a user namespace.
        UserIds if geteuid().is_root() => check_user_ids(),
        SysAdmin | UserIds | Linux => Status::Met,
        // The first call returns the previous personality, which the second restores.
        Personality => status(personality::set(Persona::ADDR_NO_RANDOMIZE).and_then(personality::set)),
        Ptrace => check_ptrace(),
        PidfdGetfd => status(pidfd_open(getpid(), PidfdFlags::empty()).and_then(copy_stdin)),
        Fuse => open("/dev/fuse"),
        Tun => open("/dev/net/tun"),
    }
}

/// The machine's root gives each graded process a user ID of its own. The root of another user's namespace need not.
#[cfg(target_os = "linux")]
fn check_user_ids() -> Status {
    let map = read("/proc/self/uid_map");
    let first_range: Vec<u32> = map.split_whitespace().map_while(|id| id.parse().ok()).collect();
    match first_range[..] {
        [0, 0, count, ..] if count < u32::MAX => Status::Missing(format!("this user namespace has only {count}")),
        _ => Status::Met,
    }
}

fn check_platform() -> Status {
    let release = read("/proc/sys/kernel/osrelease");
    let version: Vec<u32> = release.split(['.', '-']).map_while(|part| part.parse().ok()).collect();

    let is_met = ARCH == "x86_64" && (version.is_empty() || version >= vec![5, 12]);
    if is_met {
        Status::Met
    } else {
        Status::Missing(format!("this is {OS} {} on {ARCH}", release.trim()))
    }
}

#[cfg(target_os = "linux")]
fn check_ptrace() -> Status {
    use nix::sys::ptrace;

    let mut child = match Command::new("cat").stdin(Stdio::piped()).spawn() {
        Ok(child) => child,
        Err(error) => return Status::NotChecked(format!("cannot start `cat`: {error}")),
    };

    let traced = ptrace::seize(nix::unistd::Pid::from_raw(child.id() as i32), ptrace::Options::empty());
    let _ = child.kill().and_then(|()| child.wait());
    status(traced)
}

fn status<T>(result: Result<T, impl Into<std::io::Error>>) -> Status {
    match result {
        Ok(_) => Status::Met,
        Err(error) => Status::Missing(error.into().to_string()),
    }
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
