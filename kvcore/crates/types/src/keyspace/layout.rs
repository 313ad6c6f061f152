//! The partitions and their token ranges. ADR 0024 describes splits.
//!
//! A cluster is created with *root* partitions of equal width. A split replaces a partition by two children that each hold
//! half of its tokens. Partitions that have not split are the *leaves*, and only they serve.
//!
//! Ids are positions in that binary forest: with `n` roots, the children of `p` are `2p + n` and `2p + n + 1`. So an id
//! always means the same tokens, and splits that were learned in any order give the same layout.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::key_groups::Rules;
use super::token::Token;
use super::watch::Filter;
use crate::ids::PartitionId;
use crate::limits::{DEFAULT_PARTITIONS, PARTITION_IDS};

/// The roots, the partitions that have split, and the rules for key groups. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    roots: u16,
    split: Arc<BTreeSet<PartitionId>>,
    /// The key group rules, which map keys to tokens.
    pub rules: Rules,
    /// Whether the cluster was created with `partitions="auto"`. It has one root.
    pub auto: bool,
}

impl Layout {
    /// The layout of a cluster that has had no split. `roots` is a power of two, or 0 while it is unknown.
    pub fn new(roots: u16) -> Layout {
        Layout { roots, ..Layout::default() }
    }

    /// The number of partitions that the cluster was created with.
    pub fn roots(&self) -> u16 {
        self.roots
    }

    /// The number of leaves.
    pub fn count(&self) -> u16 {
        self.roots + self.split.len() as u16
    }

    /// The position in a binary heap over the whole token space.
    fn index(&self, partition: PartitionId) -> u32 {
        u32::from(partition.0) + u32::from(self.roots.max(1))
    }

    /// Whether a partition can ever have this id.
    pub fn is_possible(&self, partition: PartitionId) -> bool {
        self.index(partition) < PARTITION_IDS.into()
    }

    /// Whether a partition is wide enough to be split.
    pub fn can_split(&self, partition: PartitionId) -> bool {
        2 * self.index(partition) < PARTITION_IDS.into()
    }

    /// How many partitions of this width would cover all tokens.
    pub fn divisor(&self, partition: PartitionId) -> u16 {
        1 << self.index(partition).ilog2().min(15)
    }

    /// How often a partition's limits are doubled, so that an `auto` cluster admits as much as one of eight. All replicas
    /// must apply the same limits, so this never changes for a partition.
    pub fn limit_doublings(&self, partition: PartitionId) -> u32 {
        if self.auto { (DEFAULT_PARTITIONS / self.divisor(partition)).max(1).ilog2() } else { 0 }
    }

    /// The tokens of a partition.
    pub fn tokens(&self, partition: PartitionId) -> RangeInclusive<u64> {
        let divisor = self.divisor(partition);
        let nth = (self.index(partition) % u32::from(divisor)) as u16;
        let Token(first) = Token::start(PartitionId(nth), divisor);
        first..=first | u64::MAX >> divisor.ilog2()
    }

    /// Whether a key belongs to a partition.
    pub fn holds(&self, partition: PartitionId, key: &[u8]) -> bool {
        self.tokens(partition).contains(&self.rules.token(key).0)
    }

    /// The lower and the upper half of a partition.
    pub fn children(&self, partition: PartitionId) -> [PartitionId; 2] {
        let lower = partition.0.saturating_mul(2).saturating_add(self.roots);
        [PartitionId(lower), PartitionId(lower.saturating_add(1))]
    }

    /// The partition of which this is a half; `None` for a root.
    pub fn parent(&self, partition: PartitionId) -> Option<PartitionId> {
        partition.0.checked_sub(self.roots.max(1)).map(|offset| PartitionId(offset / 2))
    }

    /// A partition, and then its ancestors up to its root.
    pub fn ancestry(&self, partition: PartitionId) -> impl Iterator<Item = PartitionId> + '_ {
        std::iter::successors(Some(partition), |partition| self.parent(*partition))
    }

    /// Whether a partition has been replaced by its children.
    pub fn has_split(&self, partition: PartitionId) -> bool {
        self.split.contains(&partition)
    }

    /// Whether a partition is a leaf or has split.
    pub fn knows(&self, partition: PartitionId) -> bool {
        self.parent(partition).is_none_or(|parent| self.has_split(parent))
    }

    /// Whether a partition exists and has not split.
    pub fn is_leaf(&self, partition: PartitionId) -> bool {
        self.knows(partition) && !self.has_split(partition)
    }

    /// Records that a partition exists, so that all its ancestors have split. An impossible id is ignored.
    pub fn add(&mut self, partition: PartitionId) {
        let mut next = self.parent(partition).filter(|_| self.is_possible(partition));
        while let Some(parent) = next.filter(|parent| !self.has_split(*parent)) {
            Arc::make_mut(&mut self.split).insert(parent);
            next = self.parent(parent);
        }
    }

    /// The root of a key without regard to key groups, which never changes.
    pub fn root_of(&self, key: &[u8]) -> PartitionId {
        Token::of(key).partition(self.roots)
    }

    /// The leaf of a key.
    pub fn leaf_of(&self, key: &[u8]) -> PartitionId {
        self.leaf_at(self.rules.token(key))
    }

    /// The leaf of a token.
    pub fn leaf_at(&self, token: Token) -> PartitionId {
        self.descend(token.partition(self.roots), token)
    }

    /// The leaves that may have keys of a range: one within a key group, and otherwise all.
    pub fn leaves_for(&self, start: &[u8], end: Option<&[u8]>) -> Vec<PartitionId> {
        match self.rules.is_one_group(start, end) {
            true => vec![self.leaf_of(start)],
            false => self.leaves().collect(),
        }
    }

    /// The leaf of a filter whose keys all have one token.
    pub fn single_leaf(&self, filter: &Filter) -> Option<PartitionId> {
        (filter.exact || self.rules.is_grouped(&filter.key)).then(|| self.leaf_of(&filter.key))
    }

    /// The leaf below a partition that the further bits of a token lead to. After more splits it is one of that leaf's
    /// descendants.
    pub fn descend(&self, mut partition: PartitionId, token: Token) -> PartitionId {
        while self.has_split(partition) {
            let [lower, upper] = self.children(partition);
            let bit = token.0 << self.divisor(partition).ilog2() >> 63;
            partition = if bit == 0 { lower } else { upper };
        }
        partition
    }

    /// The narrowest partition that contains two of the same root.
    pub fn common_ancestor(&self, mut one: PartitionId, mut other: PartitionId) -> PartitionId {
        while one != other
            && let Some(parent) = self.parent(one.max(other))
        {
            one = one.min(other);
            other = parent;
        }
        one
    }

    /// All leaves, in token order.
    pub fn leaves(&self) -> impl Iterator<Item = PartitionId> + '_ {
        (0..self.roots).flat_map(|root| self.leaves_of(PartitionId(root)))
    }

    /// The leaves that cover a partition, in token order.
    pub fn leaves_of(&self, partition: PartitionId) -> impl Iterator<Item = PartitionId> + '_ {
        let last = *self.tokens(partition).end();
        std::iter::successors(Some(self.descend(partition, Token(0))), move |leaf| {
            let end = *self.tokens(*leaf).end();
            (end < last).then(|| self.descend(partition, Token(end + 1)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(partitions: impl Iterator<Item = PartitionId>) -> Vec<u16> {
        partitions.map(|partition| partition.0).collect()
    }

    #[test]
    fn children_take_the_place_of_their_parent() {
        let mut layout = Layout::new(4);
        layout.add(PartitionId(19));
        assert_eq!(ids(layout.ancestry(PartitionId(19))), [19, 7, 1]);
        assert_eq!(ids(layout.leaves()), [0, 6, 18, 19, 2, 3]);
        assert_eq!(ids(layout.leaves_of(PartitionId(7))), [18, 19]);
        assert_eq!(layout.count(), 6);
        assert_eq!(layout.common_ancestor(PartitionId(19), PartitionId(6)), PartitionId(1));
        assert_eq!(layout.common_ancestor(PartitionId(18), PartitionId(19)), PartitionId(7));
        assert!(!layout.knows(PartitionId(4)) && !layout.is_leaf(PartitionId(7)));
    }

    #[test]
    fn leaves_cover_every_token_once() {
        for roots in [1, 2, 8, 4096] {
            let mut layout = Layout::new(roots);
            for seed in 0..300u32 {
                layout.add(PartitionId(Token::of(&seed.to_le_bytes()).0 as u16 >> (seed % 12)));
            }
            let mut next = Some(0);
            for leaf in layout.leaves() {
                assert!(layout.is_possible(leaf) && layout.is_leaf(leaf));
                assert_eq!(Some(*layout.tokens(leaf).start()), next);
                next = layout.tokens(leaf).end().checked_add(1);
            }
            assert_eq!(next, None);
            assert_eq!(layout.leaves().count(), usize::from(layout.count()));
            for key in (0..1000u32).map(u32::to_be_bytes) {
                let leaf = layout.leaf_of(&key);
                assert!(layout.is_leaf(leaf) && layout.holds(leaf, &key));
                assert_eq!(layout.ancestry(leaf).last(), Some(layout.root_of(&key)));
            }
        }
    }
}
