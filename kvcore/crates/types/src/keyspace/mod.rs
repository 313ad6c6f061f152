//! Maps keys to tokens and partitions.
//!
//! - `ranges`: key ranges and reserved prefixes.
//! - `parts`: keys that are made of texts and integers.
//! - `watch`: key filters and journaled changes.
//! - `token`: the token space.
//! - `key_groups`: rules that give related keys one token.
//! - `layout`: the partitions and their token ranges.

pub mod key_groups;
pub(crate) mod layout;
pub(crate) mod parts;
pub(super) mod ranges;
pub(crate) mod token;
pub mod watch;
