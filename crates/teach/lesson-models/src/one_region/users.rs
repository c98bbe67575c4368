//! The attributes by which the users of the `one-region` lesson differ.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Region {
    North,
    East,
    West,
}

/// An internet provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    A,
    B,
}

/// A version of IP.
#[derive(Debug, Clone, Copy)]
pub(super) enum Family {
    V4,
    V6,
}

impl Region {
    pub(super) const ALL: [Region; 3] = [Region::North, Region::East, Region::West];

    fn name(self) -> &'static str {
        match self {
            Region::North => "north",
            Region::East => "east",
            Region::West => "west",
        }
    }

    /// Returns the name of the host that stands for the region's servers in an address family.
    pub(super) fn server(self, family: Family) -> String {
        match family {
            Family::V4 => format!("{}-ipv4", self.name()),
            Family::V6 => format!("{}-ipv6", self.name()),
        }
    }
}

impl Provider {
    pub(super) const ALL: [Provider; 2] = [Provider::A, Provider::B];

    /// Returns the name of the host that stands for the provider's users.
    pub(super) fn name(self) -> &'static str {
        match self {
            Provider::A => "provider-a",
            Provider::B => "provider-b",
        }
    }

    /// Returns the name of the provider's DNS resolver.
    pub(super) fn resolver(self) -> &'static str {
        match self {
            Provider::A => "resolver-a",
            Provider::B => "resolver-b",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct User {
    pub region: Region,
    pub provider: Provider,
    pub has_v6: bool,
    /// Whether the user prefers the public resolver to the provider's.
    pub is_public: bool,
}

impl User {
    /// Returns every combination of attributes.
    pub(super) fn all() -> impl Iterator<Item = User> {
        let kinds = (Region::ALL.len() * Provider::ALL.len() * 2 * 2) as u32;
        (0..kinds).map(User::from_kind)
    }

    /// Returns the combination with the index `kind`, whose three lowest bits are the two-valued attributes.
    pub(super) fn from_kind(kind: u32) -> User {
        User {
            region: Region::ALL[kind as usize >> 3],
            provider: if kind & 0b100 == 0 { Provider::A } else { Provider::B },
            has_v6: kind & 0b010 != 0,
            is_public: kind & 0b001 != 0,
        }
    }

    /// Returns whether the user depends on the route that fails.
    pub(super) fn is_affected(self) -> bool {
        self.provider == Provider::B && self.has_v6
    }

    /// Returns the user's place in the traces, which a picture can group by region or by the other attributes.
    pub(super) fn place(self) -> String {
        let family = if self.has_v6 { "ipv6" } else { "ipv4" };
        format!("{}-{family}-{}", self.provider.name(), self.region.name())
    }
}

/// A group of users: its name, and whether a user belongs to it.
pub(super) type Group = (&'static str, fn(User) -> bool);

/// The attributes that the apps report, each with its groups.
pub(super) const ATTRIBUTES: [(&str, &[Group]); 4] = [
    (
        "region",
        &[
            ("north", |user| user.region == Region::North),
            ("east", |user| user.region == Region::East),
            ("west", |user| user.region == Region::West),
        ],
    ),
    (
        "provider",
        &[
            ("A", |user| user.provider == Provider::A),
            ("B", |user| user.provider == Provider::B),
        ],
    ),
    (
        "address",
        &[
            ("IPv4 only", |user| !user.has_v6),
            ("IPv4 and IPv6", |user| user.has_v6),
        ],
    ),
    (
        "resolver",
        &[
            ("A's", |user| user.provider == Provider::A && !user.is_public),
            ("B's", |user| user.provider == Provider::B && !user.is_public),
            ("public", |user| user.is_public),
        ],
    ),
];
