//! The two ways to choose a server from the hash of a user's address.

use schism_trace::rng;

/// The domain separators for hashing addresses and the points of a ring.
const ADDRESS_DOMAIN: u64 = 1;
const RING_DOMAIN: u64 = 2;

/// Returns the hash of a user's address. Each seed has other addresses.
pub(super) fn address_hash(seed: u64, user: u64) -> u64 {
    rng::hash(seed, &[ADDRESS_DOMAIN, user])
}

/// A position on the ring, and the server that owns it.
pub(super) struct RingPoint {
    position: u64,
    server: usize,
}

/// A mapping from hashes to a set of servers.
pub(super) enum ServerAssignment {
    /// The servers, indexed by the hash modulo their number.
    Modulo(Vec<usize>),
    /// The points, in order of position. A hash belongs to the next point.
    Ring(Vec<RingPoint>),
}

impl ServerAssignment {
    /// Creates a ring. The positions of a server's points do not depend on the other servers.
    pub(super) fn new_ring(seed: u64, servers: &[usize], points_per_server: u32) -> ServerAssignment {
        let mut points = Vec::new();
        for &server in servers {
            for number in 0..points_per_server {
                let position = rng::hash(seed, &[RING_DOMAIN, server as u64, u64::from(number)]);
                points.push(RingPoint { position, server });
            }
        }
        points.sort_by_key(|point| point.position);
        ServerAssignment::Ring(points)
    }

    /// Returns the server for a hash. There must be at least one server.
    pub(super) fn server_for(&self, hash: u64) -> usize {
        match self {
            ServerAssignment::Modulo(servers) => servers[(hash % servers.len() as u64) as usize],
            ServerAssignment::Ring(points) => {
                let next = points.partition_point(|point| point.position < hash);
                // After the last point, the ring continues with the first.
                points[next % points.len()].server
            }
        }
    }
}
