//! Fault definitions, the composition of overlapping faults, and the nemesis that generates schedules.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! It is built without optimization. What runs for every message, event or link is `#[inline]`, and so is optimized
//! with its caller.
//!
//! * [`schedule`]: faults and schedules. A schedule is generated before the run starts.
//! * [`kinds`]: one module per kind of fault. Each implements the trait in [`definition`].
//! * [`active_faults`]: combines the [`effect`] of each active fault into the [`combined_effects`] of every link,
//!   process, disk and clock.
//! * [`topology`]: resolves node, site and role names to hosts.
//! * [`schedule_validation`]: validates a schedule against a topology, using the helpers in [`field_validation`].
//! * [`timeline`]: the ordered start and end transitions of a schedule.
//! * [`message_chaos`]: the loss, delay and duplication of individual messages.
//! * [`trigger`]: event-triggered faults, which [`executed_schedule`] converts to timed faults for recording.
//! * [`format`](mod@format): human-readable descriptions of faults.
//! * [`nemesis`]: generates schedules, using [`sampler`] and the limits in [`nemesis_ranges`].
//! * [`pattern`]: sequences of faults that follow the cluster's reactions.
//! * [`step`]: lists of such faults as data, which property tests generate.
//! * [`enumeration`]: every schedule within a bound.
//! * [`target_remapping`]: rewrites targets after shrinking removes hosts.

pub mod active_faults;
pub mod combined_effects;
pub mod definition;
pub mod effect;
pub mod enumeration;
pub mod executed_schedule;
pub mod field_validation;
pub mod format;
pub mod kinds;
pub mod message_chaos;
pub mod nemesis;
pub mod nemesis_ranges;
pub mod pattern;
pub mod sampler;
pub mod schedule;
pub mod schedule_validation;
pub mod step;
pub mod target_remapping;
pub mod timeline;
pub mod topology;
pub mod trigger;
#[cfg(test)]
mod typescript;
