//! Descriptions of fault fields, used by the documentation and the playground's forms.

use super::field_validation::{DELAY_RANGE_MS, POSITIVE_RANGE, PROBABILITY_RANGE_PPM};
use serde::Serialize;

/// The description of one field of a fault kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct FieldDescriptor {
    /// The name in scenario files.
    pub name: &'static str,
    /// The type of the value.
    #[serde(flatten)]
    pub field_type: FieldType,
    /// Whether the field is required.
    pub required: bool,
    /// A short description.
    pub description: &'static str,
}

/// The type of a field's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum FieldType {
    /// Disjoint lists of hosts or roles.
    Groups,
    /// A list of nodes, sites or site clients.
    Hosts,
    /// A list of hosts or roles.
    HostsOrRole,
    /// One host or site.
    Host,
    /// One host or site, or a role.
    HostOrRole,
    /// A list of nodes.
    Nodes,
    /// A node or the nodes of a site, or a role.
    NodeOrRole,
    /// A list of message kinds.
    MessageKinds,
    /// A string.
    Text,
    /// A boolean.
    Flag,
    /// An integer in an inclusive range.
    Number {
        /// The minimum value.
        min: i64,
        /// The maximum value.
        max: i64,
    },
}

impl FieldDescriptor {
    /// The node or role that a fault targets.
    pub(crate) const TARGET: FieldDescriptor =
        FieldDescriptor::new("target", FieldType::NodeOrRole, "the node or role");

    /// Creates a required field.
    pub const fn new(name: &'static str, field_type: FieldType, description: &'static str) -> FieldDescriptor {
        FieldDescriptor { name, field_type, required: true, description }
    }

    /// Creates a field that holds a positive duration or count.
    pub(crate) const fn positive(name: &'static str, description: &'static str) -> FieldDescriptor {
        FieldDescriptor::number(name, *POSITIVE_RANGE.start() as i64, *POSITIVE_RANGE.end() as i64, description)
    }

    /// Creates a field that holds a probability in parts per million, which may be 0.
    pub const fn ppm(name: &'static str, description: &'static str) -> FieldDescriptor {
        FieldDescriptor::number(
            name,
            *PROBABILITY_RANGE_PPM.start() as i64,
            *PROBABILITY_RANGE_PPM.end() as i64,
            description,
        )
    }

    /// Creates a field that holds a message delay in milliseconds, which may be 0.
    pub const fn delay(name: &'static str, description: &'static str) -> FieldDescriptor {
        FieldDescriptor::number(name, *DELAY_RANGE_MS.start() as i64, *DELAY_RANGE_MS.end() as i64, description)
    }

    /// Creates a field that holds an integer in `min..=max`.
    pub const fn number(name: &'static str, min: i64, max: i64, description: &'static str) -> FieldDescriptor {
        FieldDescriptor::new(name, FieldType::Number { min, max }, description)
    }

    /// Marks the field as optional.
    pub const fn optional(self) -> FieldDescriptor {
        FieldDescriptor { required: false, ..self }
    }

    /// Returns whether the field accepts a role.
    pub(crate) fn accepts_role(&self) -> bool {
        matches!(
            self.field_type,
            FieldType::Groups | FieldType::HostsOrRole | FieldType::HostOrRole | FieldType::NodeOrRole
        )
    }
}
