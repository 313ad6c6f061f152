use super::*;

pub(in crate::metadata) fn member(node: u64) -> NewMember {
    NewMember {
        node: NodeId(node),
        address: format!("127.0.0.1:{node}"),
        zone: None,
        weight_milli: 1000,
    }
}

pub(in crate::metadata) fn bootstrapped() -> State {
    let mut state = State::default();
    let config = ClusterConfig { partitions: 4, ..ClusterConfig::default() };
    let decision =
        state.change(Change::Found { cluster: ClusterId(7), config, founder: member(1) });
    assert_eq!(decision, Decision::Done);
    state
}

pub(in crate::metadata) fn join(state: &mut State, node: u64) -> ReplicaId {
    match state.change(Change::Join { member: member(node), replaces: None }) {
        Decision::Joined { metadata } => metadata,
        other => panic!("{other:?}"),
    }
}

pub(in crate::metadata) fn is_refused(decision: Decision, kind: Kind) -> bool {
    matches!(decision, Decision::Refused { code, .. } if code == kind.code())
}

pub(in crate::metadata) const P: PartitionId = PartitionId(2);

#[test]
fn the_bootstrap_node_holds_all_partitions() {
    let state = bootstrapped();
    assert_eq!(state.epoch(), Epoch(1));
    for (_, assignment) in state.table.iter() {
        assert_eq!(assignment.replicas.len(), 1);
        assert_eq!(assignment.preferred, Some(NodeId(1)));
    }
    assert!(state.hosted(P, NodeId(1)).is_some());
}

#[test]
fn a_cluster_is_bootstrapped_once() {
    let mut state = bootstrapped();
    let config = ClusterConfig::default();
    let again = Change::Found { cluster: ClusterId(8), config, founder: member(2) };
    assert!(is_refused(state.change(again), Kind::WrongCluster));
    assert_eq!(state.cluster, ClusterId(7));
}

#[test]
fn a_move_begins_and_is_committed_once() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    let begin = begin_add(2);
    assert_eq!(state.change(begin.clone()), Decision::Done);
    assert!(is_refused(state.change(begin), Kind::Unavailable));
    let step = state.moves[&P];
    assert_eq!(state.hosted(P, NodeId(2)), step.add.map(|replica| replica.id));
    assert_eq!(state.target_replicas(P).len(), 2);
    let commit = Change::CommitMove { partition: P, step };
    assert_eq!(state.change(commit.clone()), Decision::Done);
    let after = state.clone();
    assert_eq!(state.change(commit), Decision::Done);
    assert_eq!(state, after);
    assert_eq!(state.table.assignment(P).unwrap().replicas.len(), 2);
    assert!(state.moves.is_empty());
}

#[test]
fn replica_ids_are_never_used_again() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..5 {
        let add = begin_add(2);
        assert_eq!(state.change(add), Decision::Done);
        let step = state.moves[&P];
        assert!(seen.insert(step.add.unwrap().id));
        state.change(Change::CommitMove { partition: P, step });
        let remove = Change::BeginMove { partition: P, add: None, remove: step.add.map(|r| r.id) };
        assert_eq!(state.change(remove), Decision::Done);
        finish_move(&mut state);
        assert_eq!(state.hosted(P, NodeId(2)), None);
    }
}

#[test]
fn only_a_replica_that_has_left_is_retired() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    let older = state.clone();
    state.change(begin_add(2));
    let step = state.moves[&P];
    let incoming = step.add.unwrap().id;
    assert!(!state.retired(P, NodeId(2), incoming));
    assert!(!older.retired(P, NodeId(2), incoming), "stale metadata must not retire it");
    state.change(Change::CommitMove { partition: P, step });
    assert!(!state.retired(P, NodeId(2), incoming));
    state.change(Change::BeginMove { partition: P, add: None, remove: Some(incoming) });
    finish_move(&mut state);
    assert!(state.retired(P, NodeId(2), incoming));
}

#[test]
fn invalid_moves_are_refused() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    let only = state.table.assignment(P).unwrap().replicas[0].id;
    let refusals = [
        (None, None, Kind::InvalidArgument),
        (None, Some(only), Kind::InvalidArgument),
        (Some(NodeId(9)), None, Kind::NotFound),
        (Some(NodeId(1)), None, Kind::InvalidArgument),
        (Some(NodeId(2)), Some(ReplicaId(999)), Kind::NotFound),
    ];
    for (add, remove, kind) in refusals {
        assert_refused(&mut state, Change::BeginMove { partition: P, add, remove }, kind);
    }
}

#[test]
fn aborting_a_move_invalidates_its_confirmation() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    state.change(begin_add(2));
    let step = state.moves[&P];
    let confirm = |state: &State| Change::Confirm {
        partition: P,
        step: state.moves.get(&P).copied(),
        destined: state.target_replicas(P),
    };
    let older = confirm(&state);
    let epoch = state.epoch();
    assert_eq!(state.change(older.clone()), Decision::Done);
    assert_eq!(state.epoch(), epoch);
    assert_eq!(state.change(Change::AbortMove { partition: P, step }), Decision::Done);
    assert!(state.moves.is_empty());
    assert!(is_refused(state.change(older), Kind::Unavailable));
    assert_eq!(state.change(confirm(&state.clone())), Decision::Done);
    // A repeated abort does not affect a later move.
    state.change(begin_add(2));
    state.change(Change::AbortMove { partition: P, step });
    assert_eq!(state.moves.len(), 1);
}

#[test]
fn preference_follows_the_replica() {
    let mut state = bootstrapped();
    join(&mut state, 2);
    let old = state.table.assignment(P).unwrap().replicas[0];
    assert!(is_refused(
        state.change(Change::Prefer { partition: P, node: NodeId(2) }),
        Kind::NotFound
    ));
    let swap = Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: Some(old.id) };
    state.change(swap);
    finish_move(&mut state);
    assert_eq!(state.table.assignment(P).unwrap().preferred, Some(NodeId(2)));
}

/// The change that starts to add a replica of the partition on `node`.
pub(in crate::metadata) fn begin_add(node: u64) -> Change {
    Change::BeginMove { partition: P, add: Some(NodeId(node)), remove: None }
}

/// Commits the partition's current move.
fn finish_move(state: &mut State) {
    let step = state.moves[&P];
    state.change(Change::CommitMove { partition: P, step });
}

/// Checks that a change is refused and leaves the state unchanged.
#[track_caller]
fn assert_refused(state: &mut State, change: Change, kind: Kind) {
    let before = state.clone();
    assert!(is_refused(state.change(change), kind));
    assert_eq!(*state, before);
}

/// A node joins, and gets a replica of the partition.
pub(in crate::metadata) fn add(state: &mut State, node: u64) {
    join(state, node);
    state.change(begin_add(node));
    finish_move(state);
}

/// Three replicas of the partition, on nodes 1, 2 and 3.
pub(in crate::metadata) fn three_replicas() -> State {
    let mut state = two_replicas();
    add(&mut state, 3);
    state
}

/// Two replicas of the partition, on nodes 1 and 2.
fn two_replicas() -> State {
    let mut state = bootstrapped();
    add(&mut state, 2);
    state
}

#[test]
fn a_corrupt_replica_is_replaced_on_its_node_under_a_new_id() {
    let mut state = three_replicas();
    let corrupt = state.hosted(P, NodeId(2)).unwrap();
    let replace = |replica| Change::Replace { partition: P, replica };
    assert_eq!(state.change(replace(corrupt)), Decision::Done);
    let incoming = state.hosted(P, NodeId(2)).unwrap();
    assert_ne!(incoming, corrupt);
    assert!(state.retired(P, NodeId(2), corrupt), "retired immediately");
    assert_eq!(state.target_replicas(P).len(), 3);
    assert!(is_refused(state.change(replace(corrupt)), Kind::Unavailable));
    // The move cannot be aborted, and a corrupt replacement is replaced again.
    let step = state.moves[&P];
    let abort = Change::AbortMove { partition: P, step };
    assert!(is_refused(state.change(abort), Kind::InvalidArgument));
    assert_eq!(state.change(replace(incoming)), Decision::Done);
    let step = state.moves[&P];
    assert_eq!(step.remove.map(|replica| replica.id), Some(corrupt));
    assert!(step.add.is_some_and(|add| add.id != incoming && add.node == NodeId(2)));
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    let placed = &state.table.assignment(P).unwrap().replicas;
    assert_eq!(placed.len(), 3);
    assert!(placed.iter().all(|replica| replica.id != corrupt && replica.id != incoming));
    // A retry changes nothing.
    let after = state.clone();
    assert_eq!(state.change(replace(corrupt)), Decision::Done);
    assert_eq!(state, after);
}

#[test]
fn a_replica_is_not_rebuilt_unless_the_others_are_a_quorum() {
    for mut state in [bootstrapped(), two_replicas()] {
        let corrupt = state.hosted(P, NodeId(1)).unwrap();
        let replace = Change::Replace { partition: P, replica: corrupt };
        assert_refused(&mut state, replace, Kind::InvalidArgument);
    }
    // Replicas on dead nodes do not count.
    let mut state = three_replicas();
    state.change(Change::Mark { node: NodeId(3), dead: true });
    let replace = Change::Replace { partition: P, replica: state.hosted(P, NodeId(1)).unwrap() };
    assert_refused(&mut state, replace.clone(), Kind::InvalidArgument);
    state.change(Change::Mark { node: NodeId(3), dead: false });
    assert_eq!(state.change(replace), Decision::Done);
}

/// Node 4 has joined, and takes the place of node 1 in the partition.
fn moving() -> (State, Move) {
    let mut state = three_replicas();
    join(&mut state, 4);
    let remove = state.hosted(P, NodeId(1));
    let begin = Change::BeginMove { partition: P, add: Some(NodeId(4)), remove };
    assert_eq!(state.change(begin), Decision::Done);
    let step = state.moves[&P];
    (state, step)
}

/// Binds the move: the group may now apply it, so it cannot be aborted.
fn bind(state: &mut State, step: Move) -> Decision {
    let target = state.target_replicas(P);
    state.change(Change::Bind { partition: P, step, destined: target })
}

#[test]
fn a_bound_move_can_be_aborted_only_after_release() {
    let (mut state, step) = moving();
    let abort = Change::AbortMove { partition: P, step };
    assert_eq!(state.voter_sets(P).len(), 1);
    assert_eq!(bind(&mut state, step), Decision::Done);
    assert_refused(&mut state, abort.clone(), Kind::Unavailable);
    // The voters may be the old set, the new set or their union.
    let placed = state.table.assignment(P).unwrap().replicas.clone();
    let both = [placed.as_slice(), step.add.as_slice()].concat();
    assert_eq!(state.voter_sets(P), [placed, state.target_replicas(P), both]);
    let bound = state.bound[&P];
    assert_eq!(state.change(Change::Release { partition: P, bound }), Decision::Done);
    assert_eq!(state.voter_sets(P).len(), 1);
    assert_eq!(state.change(abort), Decision::Done);
    assert!(state.moves.is_empty());
    // An aborted move cannot be bound, and a commit ends the binding.
    assert!(is_refused(bind(&mut state, step), Kind::Unavailable));
    let (mut state, step) = moving();
    bind(&mut state, step);
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    assert_eq!((state.bound.len(), state.voter_sets(P).len()), (0, 1));
}

#[test]
fn a_stale_release_is_ignored() {
    let (mut state, step) = moving();
    bind(&mut state, step);
    let late = Change::Release { partition: P, bound: state.bound[&P] };
    bind(&mut state, step);
    let before = state.clone();
    assert_eq!(state.change(late), Decision::Done);
    assert_eq!(state, before);
}

#[test]
fn a_bound_move_survives_removal_of_its_target_node() {
    let (mut state, step) = moving();
    bind(&mut state, step);
    assert_eq!(state.change(Change::Remove { node: NodeId(4) }), Decision::Done);
    assert_eq!(state.moves[&P], step, "its group may need the new replica for a majority by now");
    let mut committed = state.clone();
    assert_eq!(bind(&mut committed, step), Decision::Done, "a new leader resumes it");
    committed.change(Change::CommitMove { partition: P, step });
    assert!(committed.table.assignment(P).unwrap().replica_on(NodeId(4)).is_some());
    // Once released, it cannot be bound again.
    let bound = state.bound[&P];
    state.change(Change::Release { partition: P, bound });
    assert!(is_refused(bind(&mut state, step), Kind::Unavailable));
    assert_eq!(state.change(Change::AbortMove { partition: P, step }), Decision::Done);
    assert!(state.moves.is_empty());
}

#[test]
fn a_corrupt_replica_leaves_its_group_if_its_node_is_removed() {
    let mut state = three_replicas();
    let corrupt = state.hosted(P, NodeId(2)).unwrap();
    state.change(Change::Replace { partition: P, replica: corrupt });
    let step = state.moves[&P];
    bind(&mut state, step);
    assert_eq!(state.change(Change::Remove { node: NodeId(2) }), Decision::Done);
    let step = state.moves[&P];
    assert_eq!((step.add, step.remove.map(|replica| replica.id)), (None, Some(corrupt)));
    bind(&mut state, step);
    state.change(Change::CommitMove { partition: P, step });
    assert_eq!((state.target_replicas(P).len(), state.moves.len(), state.bound.len()), (2, 0, 0));
}

#[test]
fn an_incoming_replica_is_not_replaced_while_its_move_is_bound() {
    let (mut state, step) = moving();
    let incoming = step.add.unwrap();
    bind(&mut state, step);
    let replace = Change::Replace { partition: P, replica: incoming.id };
    assert_refused(&mut state, replace.clone(), Kind::Unavailable);
    let mut released = state.clone();
    let bound = released.bound[&P];
    released.change(Change::Release { partition: P, bound });
    assert_eq!(released.change(replace.clone()), Decision::Done);
    assert_ne!(released.moves[&P].add, Some(incoming));
    state.change(Change::CommitMove { partition: P, step });
    assert_eq!(state.change(replace), Decision::Done);
    assert!(state.moves[&P].lost);
}

/// Models a group with changing leaders, whose metadata commands may be delayed.
struct Model {
    /// The voter sets; two during joint consensus.
    voters: Vec<Vec<Replica>>,
    /// The move that the current leader has bound.
    bound: Option<Move>,
    /// Metadata commands in flight.
    delayed: Vec<Change>,
}

impl Model {
    fn step(&mut self, state: &mut State, random: &mut impl rand::Rng) {
        use rand::RngExt;
        let nth = random.random_range(0..state.members.len());
        let node = state.members.keys().copied().nth(nth).unwrap();
        let newest = state.members.keys().chain(&state.removed).map(|node| node.0).max().unwrap();
        let placed = state.table.assignment(P).unwrap().replicas.clone();
        let current_move = state.moves.get(&P).copied();
        let begun = self.voters != [placed.clone()];
        let arrived = self.voters == [state.target_replicas(P)];
        match (random.random_range(0..13), current_move) {
            (0, _) => drop(state.change(Change::Leave { node })),
            (1, _) => drop(state.change(Change::Mark { node, dead: random.random() })),
            (2, _) if state.members.len() > 3 => drop(state.change(Change::Remove { node })),
            (3, _) if state.members.len() < 6 => drop(join(state, newest + 1)),
            (4, None) => {
                let leaving = placed.iter().find(|_| random.random_bool(0.4));
                let remove = leaving.map(|replica| replica.id);
                let add = Some(node).filter(|_| remove.is_none() || random.random_bool(0.8));
                state.change(Change::BeginMove { partition: P, add, remove });
            }
            (4, Some(step)) => drop(state.change(Change::AbortMove { partition: P, step })),
            // A leader change.
            (5, _) => self.bound = None,
            (6, _) if !self.delayed.is_empty() => {
                let which = random.random_range(0..self.delayed.len());
                state.change(self.delayed.swap_remove(which));
            }
            (7, _) if !begun => {
                self.bound = None;
                let bound = state.bound.get(&P).copied();
                self.delayed.extend(bound.map(|bound| Change::Release { partition: P, bound }));
            }
            (8, Some(step)) => {
                let change =
                    Change::Bind { partition: P, step, destined: state.target_replicas(P) };
                match random.random_bool(0.3) {
                    true => self.delayed.push(change),
                    false if state.change(change) == Decision::Done => self.bound = Some(step),
                    false => {}
                }
            }
            // An outgoing leader stays until the new replica is a voter.
            (9, Some(step)) if self.voters.len() == 1 && self.bound == Some(step) => {
                let next = if begun { 1 } else { random.random_range(1..3) };
                self.voters.extend(state.voter_sets(P).into_iter().nth(next));
            }
            // The next leader resumes the change if the metadata still matches.
            (12, Some(step)) if self.voters.len() == 1 && begun && !arrived => {
                let change = Change::Confirm {
                    partition: P,
                    step: Some(step),
                    destined: state.target_replicas(P),
                };
                if state.change(change) == Decision::Done {
                    self.voters.push(state.target_replicas(P));
                }
            }
            (10, _) if self.voters.len() == 2 => drop(self.voters.remove(0)),
            (11, Some(step)) if arrived => {
                self.delayed.push(Change::CommitMove { partition: P, step });
            }
            _ => {}
        }
    }
}

#[test]
fn metadata_always_covers_the_actual_voter_sets() {
    use rand::SeedableRng;
    let mut moved = 0;
    for seed in 0..500 {
        let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
        let mut state = three_replicas();
        let voters = vec![state.table.assignment(P).unwrap().replicas.clone()];
        let mut group = Model { voters, bound: None, delayed: Vec::new() };
        for _ in 0..400 {
            let before = group.voters.clone();
            group.step(&mut state, &mut random);
            let known = state.voter_sets(P);
            let unknown = group.voters.iter().find(|voters| !known.contains(voters));
            assert_eq!(
                unknown, None,
                "seed {seed}: {before:?}, then {:?}; {state:?}",
                group.voters
            );
            moved += usize::from(group.voters != before);
        }
    }
    assert!(moved > 2000, "hardly anything moved: {moved}");
}

#[test]
fn the_format_without_bound_moves_is_decoded() {
    let (mut state, step) = moving();
    let now = state.encode().unwrap();
    assert_eq!((now[0], now.last()), (3, Some(&0)), "the last field is an empty map");
    let before = [&[2], &now[1..now.len() - 1]].concat();
    assert_eq!(State::decode(&before).unwrap(), state);
    assert_eq!(State::decode(&before[..before.len() - 1]).unwrap_err().kind(), Kind::Corruption);
    bind(&mut state, step);
    assert_eq!(State::decode(&state.encode().unwrap()).unwrap(), state);
    let commit = Change::CommitMove { partition: P, step };
    let encoded = commit.encode().unwrap();
    assert_eq!(Change::decode(&[&[2], &encoded[1..]].concat()).unwrap(), commit);
    let newer = [&[4], &encoded[1..]].concat();
    assert_eq!(Change::decode(&newer).unwrap_err().kind(), Kind::Unsupported);
}

#[test]
fn the_partition_count_is_unknown_before_bootstrap() {
    assert_eq!(State::default().layout().unwrap_err().kind(), Kind::Unavailable);
}
