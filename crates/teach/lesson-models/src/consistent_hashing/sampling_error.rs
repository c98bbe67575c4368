//! The tolerances for a percentage of users whose addresses are hashed to random values.
//!
//! They come from the exact distributions. A multiple of the standard deviation would be too narrow for a ring with few
//! points, whose distribution is skewed.

use crate::predictions::Tolerance;

/// The largest fraction of the seeds for which a measurement may be outside of its tolerance.
const MAX_FAILURE_PROBABILITY: f64 = 1e-6;

/// Returns the tolerance if each user is counted independently with the given probability.
pub(super) fn binomial_tolerance(users: u32, probability: f64) -> Tolerance {
    // Counting the other users gives the same tolerance. The smaller probability keeps the weights finite.
    let probability = probability.min(1.0 - probability);
    narrowest_tolerance(users, probability, |_| probability / (1.0 - probability))
}

/// Returns the tolerance for the users of one server on a ring. The server's share of the ring has a beta distribution,
/// so the number of its users is beta-binomial.
pub(super) fn ring_tolerance(users: u32, servers: u32, points_per_server: u32) -> Tolerance {
    let own_points = f64::from(points_per_server);
    let other_points = f64::from((servers - 1) * points_per_server);
    let odds = |count: u32| (own_points + f64::from(count)) / (other_points + f64::from(users - count - 1));
    narrowest_tolerance(users, 1.0 / f64::from(servers), odds)
}

/// Returns the narrowest tolerance around `mean_share` for a count k of users that is distributed as
/// P(k + 1) / P(k) = odds(k) (users - k) / (k + 1).
fn narrowest_tolerance(users: u32, mean_share: f64, odds: impl Fn(u32) -> f64) -> Tolerance {
    let mut weights = vec![1.0];
    for count in 0..users {
        let ratio = odds(count) * f64::from(users - count) / f64::from(count + 1);
        weights.push(weights[count as usize] * ratio);
    }
    let total_weight: f64 = weights.iter().sum();
    assert!(total_weight.is_finite(), "{users} users are too many");

    let deviation = |count: u32| (f64::from(count) - mean_share * f64::from(users)).abs();
    let mut counts: Vec<u32> = (0..=users).collect();
    counts.sort_by(|first, second| deviation(*second).total_cmp(&deviation(*first)));

    let mut tail_probability = 0.0;
    for count in counts {
        tail_probability += weights[count as usize] / total_weight;
        if tail_probability > MAX_FAILURE_PROBABILITY {
            // A tenth of a user keeps this count within the tolerance despite rounding errors.
            return Tolerance::Absolute(100.0 * (deviation(count) + 0.1) / f64::from(users));
        }
    }
    unreachable!("the probabilities add up to 1")
}
