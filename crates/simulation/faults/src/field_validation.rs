//! Validation of the targets and numeric ranges in a fault's fields.

use super::message_chaos::MessageChaos;
use super::topology::{ParsedTarget, Target, TargetRole, Topology};
use schism_trace::HostSet;
use std::ops::RangeInclusive;

/// The error for an invalid value in one field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{field}`: {problem}; {help}")]
pub struct FieldValidationError {
    /// The name of the field.
    pub field: &'static str,
    /// A description of the problem.
    pub problem: String,
    /// A hint on the allowed values.
    pub help: String,
}

/// The valid range of durations and counts. The upper bound is one day in milliseconds, so converting a duration to
/// nanoseconds cannot overflow.
const POSITIVE_RANGE: RangeInclusive<u64> = 1..=86_400_000;
/// The valid range of probabilities, in parts per million.
const PROBABILITY_RANGE_PPM: RangeInclusive<u32> = 0..=1_000_000;
/// The valid range of message delays, in milliseconds.
const DELAY_RANGE_MS: RangeInclusive<u64> = 0..=3_600_000;

/// Returns `Err` with a validation error for `field`.
///
/// # Errors
/// Always returns an error.
pub fn field_error<T>(
    field: &'static str,
    problem: impl Into<String>,
    help: impl Into<String>,
) -> Result<T, FieldValidationError> {
    Err(FieldValidationError {
        field,
        problem: problem.into(),
        help: help.into(),
    })
}

/// Checks that a duration or count is within `POSITIVE_RANGE`.
pub(crate) fn validate_positive(field: &'static str, value: u64) -> Result<(), FieldValidationError> {
    if POSITIVE_RANGE.contains(&value) {
        Ok(())
    } else {
        field_error(
            field,
            format!("{value} ms is out of range"),
            "allowed: 1 to 86400000 (a day)",
        )
    }
}

/// Validates an optional `at_operation` field, which selects a disk operation by number.
///
/// # Errors
/// Returns an error if the number is out of range.
pub fn validate_disk_operation_number(number: Option<u64>) -> Result<(), FieldValidationError> {
    match number {
        Some(n) if !POSITIVE_RANGE.contains(&n) => field_error(
            "at_operation",
            format!("operation number {n} is out of range"),
            "allowed: 1 to 86400000",
        ),
        _ => Ok(()),
    }
}

/// Validates the probabilities and delays in `chaos`.
///
/// # Errors
/// Returns an error for the first field that is out of range.
pub fn validate_message_chaos(chaos: &MessageChaos) -> Result<(), FieldValidationError> {
    let probabilities = [
        ("loss_ppm", chaos.loss_ppm),
        ("reorder_ppm", chaos.reorder_ppm),
        ("duplicate_ppm", chaos.duplicate_ppm),
    ];
    for (field, ppm) in probabilities {
        if !PROBABILITY_RANGE_PPM.contains(&ppm) {
            return field_error(
                field,
                format!("a probability of {ppm} ppm exceeds 100%"),
                "allowed: 0 to 1000000 parts per million",
            );
        }
    }

    if chaos.reorder_ppm > 0 && chaos.reorder_ms == 0 {
        return field_error(
            "reorder_ms",
            "reordering requires a nonzero delay",
            "allowed: 1 or more",
        );
    }

    for (field, ms) in [("reorder_ms", chaos.reorder_ms), ("jitter_ms", chaos.jitter_ms)] {
        if !DELAY_RANGE_MS.contains(&ms) {
            return field_error(
                field,
                format!("{ms} ms is longer than an hour"),
                "allowed: 0 to 3600000",
            );
        }
    }

    Ok(())
}

#[derive(Clone, Copy, PartialEq)]
enum RolePolicy {
    Allowed,
    Rejected,
}

/// A validator for the host names in a fault.
#[derive(Debug, Clone, Copy)]
pub struct TargetValidator<'a> {
    /// The hosts of the run.
    pub topology: &'a Topology,
    /// The names of the fault kinds that accept a role, listed in error messages.
    pub kinds_with_roles: &'a [&'static str],
}

impl TargetValidator<'_> {
    /// Resolves a non-empty list of targets that contains no roles.
    ///
    /// # Errors
    /// Returns an error if the list is empty or too long, or contains a role or an unknown name.
    pub fn resolve_hosts(&self, field: &'static str, targets: &[Target]) -> Result<HostSet, FieldValidationError> {
        validate_not_empty(field, targets)?;
        self.resolve(field, targets, RolePolicy::Rejected)
    }

    /// Resolves a possibly empty list of targets. Roles are accepted but omitted from the result.
    pub(crate) fn resolve_optional_hosts(
        &self,
        field: &'static str,
        targets: &[Target],
    ) -> Result<HostSet, FieldValidationError> {
        self.resolve(field, targets, RolePolicy::Allowed)
    }

    /// Resolves a non-empty list of targets. Roles are accepted but omitted from the result.
    pub(crate) fn resolve_hosts_or_role(
        &self,
        field: &'static str,
        targets: &[Target],
    ) -> Result<HostSet, FieldValidationError> {
        validate_not_empty(field, targets)?;
        self.resolve(field, targets, RolePolicy::Allowed)
    }

    /// Validates the `target` of a process, disk or clock fault.
    ///
    /// # Errors
    /// Returns an error unless `target` is a node, the nodes of a site, or a role.
    pub fn validate_node_or_role(&self, target: &Target) -> Result<(), FieldValidationError> {
        let set = self.resolve_hosts_or_role("target", std::slice::from_ref(target))?;
        match set.difference(self.topology.all_nodes()).iter().next() {
            Some(client) => field_error(
                "target",
                format!(
                    "`{}` includes `{}`, which is not a node",
                    target.0,
                    self.topology.host_name(client)
                ),
                "allowed: a node, the nodes of a site (`SITE.nodes`), or a role",
            ),
            None => Ok(()),
        }
    }

    /// Validates the groups of a partition.
    ///
    /// # Errors
    /// Returns an error if there are fewer than two groups, a group is invalid, or two groups overlap.
    pub fn validate_groups(&self, groups: &[Vec<Target>]) -> Result<(), FieldValidationError> {
        if groups.len() < 2 {
            return field_error(
                "groups",
                format!("expected at least two groups, found {}", groups.len()),
                "list two or more groups",
            );
        }

        let mut seen = HostSet::EMPTY;
        for group in groups {
            let set = self.resolve_hosts_or_role("groups", group)?;
            self.validate_disjoint("groups", seen, set)?;
            seen = seen.union(set);
        }

        validate_group_roles(groups)
    }

    /// Checks that two sets of hosts are disjoint.
    ///
    /// # Errors
    /// Returns an error for `field` if the sets share a host.
    pub fn validate_disjoint(
        &self,
        field: &'static str,
        first: HostSet,
        second: HostSet,
    ) -> Result<(), FieldValidationError> {
        match first.intersection(second).iter().next() {
            Some(host) => {
                let problem = format!("`{}` is in two groups", self.topology.host_name(host));
                field_error(field, problem, "allowed: disjoint groups")
            }
            None => Ok(()),
        }
    }

    /// Returns the hosts that `targets` name. An allowed role adds none, because its holder is known only during the
    /// run.
    fn resolve(
        &self,
        field: &'static str,
        targets: &[Target],
        roles: RolePolicy,
    ) -> Result<HostSet, FieldValidationError> {
        self.validate_target_count(field, targets)?;

        let mut set = HostSet::EMPTY;
        for target in targets {
            match self.topology.parse_target(target) {
                Ok(ParsedTarget::Hosts(hosts)) => set = set.union(hosts),
                Ok(ParsedTarget::Role(_)) if roles == RolePolicy::Allowed => {}
                Ok(ParsedTarget::Role(role)) => {
                    return field_error(
                        field,
                        format!("the role `{role}` is not allowed here"),
                        format!(
                            "allowed: nodes and sites; roles only in {}",
                            self.kinds_with_roles.join(", ")
                        ),
                    );
                }
                Err(unknown) => {
                    let mut allowed = unknown.allowed;
                    if roles == RolePolicy::Rejected {
                        allowed.retain(|name| !name.starts_with('@'));
                    }

                    let help = format!("allowed: {}", allowed.join(", "));
                    return field_error(field, format!("unknown node or site `{}`", unknown.name), help);
                }
            }
        }

        Ok(set)
    }

    fn validate_target_count(&self, field: &'static str, targets: &[Target]) -> Result<(), FieldValidationError> {
        // A host has at most three names, such as `n1`, `east` and `east.nodes`.
        let hosts = self.topology.host_names.len();
        if targets.len() > 3 * hosts {
            // The count in the message omits `world`.
            return field_error(
                field,
                format!("{} names for {} hosts", targets.len(), hosts - 1),
                "list each host once",
            );
        }
        Ok(())
    }
}

/// Checks that the roles in the groups of a partition cannot make two groups overlap.
fn validate_group_roles(groups: &[Vec<Target>]) -> Result<(), FieldValidationError> {
    let mut roles = Vec::new();
    for role in groups.iter().flatten().filter_map(Target::role) {
        // `@there` is replaced by a node name, which could make the groups overlap.
        if role == TargetRole::There {
            return field_error(
                "groups",
                "`@there` is not allowed in a group",
                "use `isolate` or `one_way`",
            );
        }
        if roles.contains(&role) {
            return field_error(
                "groups",
                format!("`{role}` is listed twice"),
                "allowed: disjoint groups",
            );
        }

        roles.push(role);
    }

    Ok(())
}

fn validate_not_empty(field: &'static str, targets: &[Target]) -> Result<(), FieldValidationError> {
    if targets.is_empty() {
        return field_error(field, "the list is empty", "list at least one node or site");
    }
    Ok(())
}
