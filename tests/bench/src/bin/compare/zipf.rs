//! Zipfian key distribution.

use rand::RngExt;
use rand::rngs::SmallRng;

/// How steeply it falls, as YCSB has it.
const SKEW: f64 = 0.99;

/// Ranks, of which the nth comes in proportion to 1 / n^0.99: by Gray and others, "Quickly generating billion-record
/// synthetic databases".
pub struct Zipf {
    count: f64,
    sum: f64,
    eta: f64,
}

impl Zipf {
    /// So many ranks, at least two.
    pub fn new(count: u64) -> Zipf {
        let sum = (1..=count).map(weight).sum::<f64>();
        let count = count as f64;
        let eta = (1.0 - (2.0 / count).powf(1.0 - SKEW)) / (1.0 - (1.0 + weight(2)) / sum);
        Zipf { count, sum, eta }
    }

    /// A rank, from 0.
    pub fn sample(&self, chance: &mut SmallRng) -> u64 {
        let part: f64 = chance.random();
        match part * self.sum {
            first if first < 1.0 => 0,
            second if second < 1.0 + weight(2) => 1,
            _ => {
                let rank = self.count * (self.eta * part - self.eta + 1.0).powf(1.0 / (1.0 - SKEW));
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
    fn each_rank_comes_as_often_as_it_should() {
        const SAMPLES: u32 = 200_000;
        let (zipf, mut chance) = (Zipf::new(1000), SmallRng::seed_from_u64(7));
        let mut seen = vec![0_u32; 1000];
        for _ in 0..SAMPLES {
            seen[zipf.sample(&mut chance) as usize] += 1;
        }
        let share = |ranks: std::ops::Range<usize>| {
            f64::from(seen[ranks].iter().sum::<u32>()) / f64::from(SAMPLES)
        };
        let right = |ranks: std::ops::Range<usize>| {
            ranks.map(|rank| weight(rank as u64 + 1)).sum::<f64>() / zipf.sum
        };
        for ranks in [0..1, 1..2, 0..10, 0..100, 500..1000] {
            let (share, right) = (share(ranks.clone()), right(ranks.clone()));
            assert!((share - right).abs() < 0.03, "{ranks:?} come in {share}, not {right}");
        }
    }
}
