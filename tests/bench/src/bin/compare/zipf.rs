//! Zipfian key distribution.

use rand::RngExt;
use rand::rngs::SmallRng;

/// YCSB's exponent.
const SKEW: f64 = 0.99;

/// Samples rank n with probability proportional to 1 / n^0.99 (Gray et al., "Quickly generating billion-record
/// synthetic databases").
pub struct Zipf {
    count: f64,
    sum: f64,
    eta: f64,
}

impl Zipf {
    /// `count` must be at least 2.
    pub fn new(count: u64) -> Zipf {
        let sum = (1..=count).map(weight).sum::<f64>();
        let count = count as f64;
        let eta = (1.0 - (2.0 / count).powf(1.0 - SKEW)) / (1.0 - (1.0 + weight(2)) / sum);
        Zipf { count, sum, eta }
    }

    /// A zero-based rank.
    pub fn sample(&self, rng: &mut SmallRng) -> u64 {
        let uniform: f64 = rng.random();
        match uniform * self.sum {
            first if first < 1.0 => 0,
            second if second < 1.0 + weight(2) => 1,
            _ => {
                let rank =
                    self.count * (self.eta * uniform - self.eta + 1.0).powf(1.0 / (1.0 - SKEW));
                (rank as u64).min(self.count as u64 - 1)
            }
        }
    }
}

fn weight(rank: u64) -> f64 {
    (rank as f64).powf(-SKEW)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn rank_frequencies_match_the_distribution() {
        const SAMPLES: u32 = 200_000;
        let zipf = Zipf::new(1000);
        let mut rng = SmallRng::seed_from_u64(7);
        let mut counts = vec![0_u32; 1000];
        for _ in 0..SAMPLES {
            counts[zipf.sample(&mut rng) as usize] += 1;
        }
        let share = |ranks: std::ops::Range<usize>| {
            f64::from(counts[ranks].iter().sum::<u32>()) / f64::from(SAMPLES)
        };
        let expected = |ranks: std::ops::Range<usize>| {
            ranks.map(|rank| weight(rank as u64 + 1)).sum::<f64>() / zipf.sum
        };
        for ranks in [0..1, 1..2, 0..10, 0..100, 500..1000] {
            let share = share(ranks.clone());
            let expected = expected(ranks.clone());
            assert!(
                (share - expected).abs() < 0.03,
                "{ranks:?}: share {share}, expected {expected}"
            );
        }
    }
}
