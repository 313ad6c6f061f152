//! Tells the owner of a replica about the events that must invalidate a cache before anybody else can know of them.

/// The calls come from the replica's own tasks, and must not block.
pub trait Listener: Send + Sync {
    /// An entry is about to be appended, at a leader or a follower. Without a payload it begins a term or changes the
    /// membership, or it is the last of a snapshot that is about to be installed.
    fn appending(&self, index: u64, payload: Option<&[u8]>);

    /// The replica's latest term is about to be this one. No vote or acknowledgement of it has left yet.
    fn entering(&self, term: u64);

    /// The replica has given up its read lease, and is about to tell the leader.
    fn read_lease_ended(&self);
}
