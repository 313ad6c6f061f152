use super::*;

pub(in crate::metadata) fn member(node: u64) -> NewMember {
    NewMember {
        node: NodeId(node),
        address: format!("127.0.0.1:{node}"),
        zone: None,
        weight_milli: 1000,
    }
}

pub(in crate::metadata) fn founded() -> State {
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
fn the_founder_holds_everything() {
    let state = founded();
    assert_eq!(state.epoch(), Epoch(1));
    for (_, assignment) in state.table.iter() {
        assert_eq!(assignment.replicas.len(), 1);
        assert_eq!(assignment.preferred, Some(NodeId(1)));
    }
    assert!(state.hosted(P, NodeId(1)).is_some());
}

#[test]
fn a_cluster_is_founded_once() {
    let mut state = founded();
    let config = ClusterConfig::default();
    let again = Change::Found { cluster: ClusterId(8), config, founder: member(2) };
    assert!(is_refused(state.change(again), Kind::WrongCluster));
    assert_eq!(state.cluster, ClusterId(7));
}

#[test]
fn a_move_begins_and_is_committed_once() {
    let mut state = founded();
    join(&mut state, 2);
    let begin = Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: None };
    assert_eq!(state.change(begin.clone()), Decision::Done);
    assert!(is_refused(state.change(begin), Kind::Unavailable));
    let step = state.moves[&P];
    assert_eq!(state.hosted(P, NodeId(2)), step.add.map(|replica| replica.id));
    assert_eq!(state.destined(P).len(), 2);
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
    let mut state = founded();
    join(&mut state, 2);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..5 {
        let add = Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: None };
        assert_eq!(state.change(add), Decision::Done);
        let step = state.moves[&P];
        assert!(seen.insert(step.add.unwrap().id));
        state.change(Change::CommitMove { partition: P, step });
        let remove = Change::BeginMove { partition: P, add: None, remove: step.add.map(|r| r.id) };
        assert_eq!(state.change(remove), Decision::Done);
        let step = state.moves[&P];
        state.change(Change::CommitMove { partition: P, step });
        assert_eq!(state.hosted(P, NodeId(2)), None);
    }
}

#[test]
fn only_a_replica_that_has_left_is_retired() {
    let mut state = founded();
    join(&mut state, 2);
    let older = state.clone();
    state.change(Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: None });
    let step = state.moves[&P];
    let coming = step.add.unwrap().id;
    assert!(!state.retired(P, NodeId(2), coming));
    assert!(!older.retired(P, NodeId(2), coming), "an old map must not retire what is to come");
    state.change(Change::CommitMove { partition: P, step });
    assert!(!state.retired(P, NodeId(2), coming));
    state.change(Change::BeginMove { partition: P, add: None, remove: Some(coming) });
    let step = state.moves[&P];
    state.change(Change::CommitMove { partition: P, step });
    assert!(state.retired(P, NodeId(2), coming));
}

#[test]
fn moves_that_make_no_sense_are_refused() {
    let mut state = founded();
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
        let before = state.clone();
        assert!(is_refused(state.change(Change::BeginMove { partition: P, add, remove }), kind));
        assert_eq!(state, before);
    }
}

#[test]
fn a_move_can_be_given_up_and_a_map_confirmed() {
    let mut state = founded();
    join(&mut state, 2);
    state.change(Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: None });
    let step = state.moves[&P];
    let confirm = |state: &State| Change::Confirm {
        partition: P,
        step: state.moves.get(&P).copied(),
        destined: state.destined(P),
    };
    let older = confirm(&state);
    let epoch = state.epoch();
    assert_eq!(state.change(older.clone()), Decision::Done);
    assert_eq!(state.epoch(), epoch);
    assert_eq!(state.change(Change::AbortMove { partition: P, step }), Decision::Done);
    assert!(state.moves.is_empty());
    assert!(is_refused(state.change(older), Kind::Unavailable));
    assert_eq!(state.change(confirm(&state.clone())), Decision::Done);
    // Given up once: a second time it changes nothing, not even another move.
    state.change(Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: None });
    state.change(Change::AbortMove { partition: P, step });
    assert_eq!(state.moves.len(), 1);
}

#[test]
fn preference_follows_the_replica() {
    let mut state = founded();
    join(&mut state, 2);
    let old = state.table.assignment(P).unwrap().replicas[0];
    assert!(is_refused(
        state.change(Change::Prefer { partition: P, node: NodeId(2) }),
        Kind::NotFound
    ));
    let swap = Change::BeginMove { partition: P, add: Some(NodeId(2)), remove: Some(old.id) };
    state.change(swap);
    let step = state.moves[&P];
    state.change(Change::CommitMove { partition: P, step });
    assert_eq!(state.table.assignment(P).unwrap().preferred, Some(NodeId(2)));
}

/// A node joins, and gets a replica of the partition.
pub(in crate::metadata) fn add(state: &mut State, node: u64) {
    join(state, node);
    state.change(Change::BeginMove { partition: P, add: Some(NodeId(node)), remove: None });
    let step = state.moves[&P];
    state.change(Change::CommitMove { partition: P, step });
}

/// Three replicas of the partition, on nodes 1, 2 and 3.
pub(in crate::metadata) fn tripled() -> State {
    let mut state = doubled();
    add(&mut state, 3);
    state
}

/// Two replicas of the partition, on nodes 1 and 2.
fn doubled() -> State {
    let mut state = founded();
    add(&mut state, 2);
    state
}

#[test]
fn a_damaged_replica_is_replaced_on_its_node_under_a_new_id() {
    let mut state = tripled();
    let damaged = state.hosted(P, NodeId(2)).unwrap();
    let replace = |replica| Change::Replace { partition: P, replica };
    assert_eq!(state.change(replace(damaged)), Decision::Done);
    let coming = state.hosted(P, NodeId(2)).unwrap();
    assert_ne!(coming, damaged);
    assert!(state.retired(P, NodeId(2), damaged), "its log and state go at once");
    assert_eq!(state.destined(P).len(), 3);
    assert!(is_refused(state.change(replace(damaged)), Kind::Unavailable));
    // There is no way back to it, and one that is damaged in its turn is replaced again.
    let step = state.moves[&P];
    let abort = Change::AbortMove { partition: P, step };
    assert!(is_refused(state.change(abort), Kind::InvalidArgument));
    assert_eq!(state.change(replace(coming)), Decision::Done);
    let step = state.moves[&P];
    assert_eq!(step.remove.map(|replica| replica.id), Some(damaged));
    assert!(step.add.is_some_and(|add| add.id != coming && add.node == NodeId(2)));
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    let placed = &state.table.assignment(P).unwrap().replicas;
    assert_eq!(placed.len(), 3);
    assert!(placed.iter().all(|replica| replica.id != damaged && replica.id != coming));
    // Asked again, since the answer was lost.
    let after = state.clone();
    assert_eq!(state.change(replace(damaged)), Decision::Done);
    assert_eq!(state, after);
}

#[test]
fn what_too_few_others_have_is_not_thrown_away() {
    for mut state in [founded(), doubled()] {
        let damaged = state.hosted(P, NodeId(1)).unwrap();
        let before = state.clone();
        let replace = Change::Replace { partition: P, replica: damaged };
        assert!(is_refused(state.change(replace), Kind::InvalidArgument));
        assert_eq!(state, before);
    }
    // Nor what is needed as soon as a dead node is back.
    let mut state = tripled();
    state.change(Change::Mark { node: NodeId(3), dead: true });
    let replace = Change::Replace { partition: P, replica: state.hosted(P, NodeId(1)).unwrap() };
    let before = state.clone();
    assert!(is_refused(state.change(replace.clone()), Kind::InvalidArgument));
    assert_eq!(state, before);
    state.change(Change::Mark { node: NodeId(3), dead: false });
    assert_eq!(state.change(replace), Decision::Done);
}

/// Node 4 has joined, and takes the place of node 1 in the partition.
fn moving() -> (State, Move) {
    let mut state = tripled();
    join(&mut state, 4);
    let remove = state.hosted(P, NodeId(1));
    let begin = Change::BeginMove { partition: P, add: Some(NodeId(4)), remove };
    assert_eq!(state.change(begin), Decision::Done);
    let step = state.moves[&P];
    (state, step)
}

fn bind(state: &mut State, step: Move) -> Decision {
    let destined = state.destined(P);
    state.change(Change::Bind { partition: P, step, destined })
}

#[test]
fn a_bound_move_is_given_up_only_when_its_group_says_that_it_has_not_followed() {
    let (mut state, step) = moving();
    let abort = Change::AbortMove { partition: P, step };
    assert_eq!(state.electorates(P).len(), 1);
    assert_eq!(bind(&mut state, step), Decision::Done);
    let before = state.clone();
    assert!(is_refused(state.change(abort.clone()), Kind::Unavailable));
    assert_eq!(state, before);
    // Either of the two may be who votes, or both of them together.
    let placed = state.table.assignment(P).unwrap().replicas.clone();
    let both = [placed.as_slice(), step.add.as_slice()].concat();
    assert_eq!(state.electorates(P), [placed, state.destined(P), both]);
    let bound = state.bound[&P];
    assert_eq!(state.change(Change::Release { partition: P, bound }), Decision::Done);
    assert_eq!(state.electorates(P).len(), 1);
    assert_eq!(state.change(abort), Decision::Done);
    assert!(state.moves.is_empty());
    // Nobody binds what was given up, and what was made is bound no longer.
    assert!(is_refused(bind(&mut state, step), Kind::Unavailable));
    let (mut state, step) = moving();
    bind(&mut state, step);
    assert_eq!(state.change(Change::CommitMove { partition: P, step }), Decision::Done);
    assert_eq!((state.bound.len(), state.electorates(P).len()), (0, 1));
}

#[test]
fn what_is_said_late_of_an_earlier_time_releases_nothing() {
    let (mut state, step) = moving();
    bind(&mut state, step);
    let late = Change::Release { partition: P, bound: state.bound[&P] };
    bind(&mut state, step);
    let before = state.clone();
    assert_eq!(state.change(late), Decision::Done);
    assert_eq!(state, before);
}

#[test]
fn a_bound_move_outlives_the_node_it_leads_to() {
    let (mut state, step) = moving();
    bind(&mut state, step);
    assert_eq!(state.change(Change::Remove { node: NodeId(4) }), Decision::Done);
    assert_eq!(state.moves[&P], step, "its group may need the new replica for a majority by now");
    let mut made = state.clone();
    assert_eq!(bind(&mut made, step), Decision::Done, "whoever leads goes on with it");
    made.change(Change::CommitMove { partition: P, step });
    assert!(made.table.assignment(P).unwrap().replica_on(NodeId(4)).is_some());
    // Or it turns out that it was not followed: then nobody begins to.
    let bound = state.bound[&P];
    state.change(Change::Release { partition: P, bound });
    assert!(is_refused(bind(&mut state, step), Kind::Unavailable));
    assert_eq!(state.change(Change::AbortMove { partition: P, step }), Decision::Done);
    assert!(state.moves.is_empty());
}

#[test]
fn a_damaged_replica_whose_successor_is_removed_leaves_its_group() {
    let mut state = tripled();
    let damaged = state.hosted(P, NodeId(2)).unwrap();
    state.change(Change::Replace { partition: P, replica: damaged });
    let step = state.moves[&P];
    bind(&mut state, step);
    assert_eq!(state.change(Change::Remove { node: NodeId(2) }), Decision::Done);
    let step = state.moves[&P];
    assert_eq!((step.add, step.remove.map(|replica| replica.id)), (None, Some(damaged)));
    bind(&mut state, step);
    state.change(Change::CommitMove { partition: P, step });
    assert_eq!((state.destined(P).len(), state.moves.len(), state.bound.len()), (2, 0, 0));
}

#[test]
fn a_newcomer_that_may_have_a_vote_is_not_replaced_before_its_move_is_over() {
    let (mut state, step) = moving();
    let coming = step.add.unwrap();
    bind(&mut state, step);
    let before = state.clone();
    let replace = Change::Replace { partition: P, replica: coming.id };
    assert!(is_refused(state.change(replace.clone()), Kind::Unavailable));
    assert_eq!(state, before);
    let mut released = state.clone();
    let bound = released.bound[&P];
    released.change(Change::Release { partition: P, bound });
    assert_eq!(released.change(replace.clone()), Decision::Done);
    assert_ne!(released.moves[&P].add, Some(coming));
    state.change(Change::CommitMove { partition: P, step });
    assert_eq!(state.change(replace), Decision::Done);
    assert!(state.moves[&P].lost);
}

/// A group of which the leaders come and go, and what metadata is told of it, in time or late.
struct Model {
    /// The sets of which it needs majorities.
    voters: Vec<Vec<Replica>>,
    /// Whether the leader there is now has bound the move, and which.
    may: Option<Move>,
    /// What is on its way to metadata.
    late: Vec<Change>,
}

impl Model {
    fn step(&mut self, state: &mut State, random: &mut impl rand::Rng) {
        use rand::RngExt;
        let nth = random.random_range(0..state.members.len());
        let node = state.members.keys().copied().nth(nth).unwrap();
        let newest = state.members.keys().chain(&state.removed).map(|node| node.0).max().unwrap();
        let placed = state.table.assignment(P).unwrap().replicas.clone();
        let under_way = state.moves.get(&P).copied();
        let (begun, arrived) =
            (self.voters != [placed.clone()], self.voters == [state.destined(P)]);
        match (random.random_range(0..13), under_way) {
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
            // Another one leads: what the one before was to do it does not do any more.
            (5, _) => self.may = None,
            (6, _) if !self.late.is_empty() => {
                let which = random.random_range(0..self.late.len());
                state.change(self.late.swap_remove(which));
            }
            (7, _) if !begun => {
                self.may = None;
                let bound = state.bound.get(&P).copied();
                self.late.extend(bound.map(|bound| Change::Release { partition: P, bound }));
            }
            (8, Some(step)) => {
                let change = Change::Bind { partition: P, step, destined: state.destined(P) };
                match random.random_bool(0.3) {
                    true => self.late.push(change),
                    false if state.change(change) == Decision::Done => self.may = Some(step),
                    false => {}
                }
            }
            // A leader that is to go stays in until the newcomer is.
            (9, Some(step)) if self.voters.len() == 1 && self.may == Some(step) => {
                let next = if begun { 1 } else { random.random_range(1..3) };
                self.voters.extend(state.electorates(P).into_iter().nth(next));
            }
            // The next one goes on with what has begun, if the map has not changed.
            (12, Some(step)) if self.voters.len() == 1 && begun && !arrived => {
                let change =
                    Change::Confirm { partition: P, step: Some(step), destined: state.destined(P) };
                if state.change(change) == Decision::Done {
                    self.voters.push(state.destined(P));
                }
            }
            (10, _) if self.voters.len() == 2 => drop(self.voters.remove(0)),
            (11, Some(step)) if arrived => {
                self.late.push(Change::CommitMove { partition: P, step });
            }
            _ => {}
        }
    }
}

#[test]
fn metadata_never_takes_for_gone_who_may_have_a_vote() {
    use rand::SeedableRng;
    let mut moved = 0;
    for seed in 0..500 {
        let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
        let mut state = tripled();
        let voters = vec![state.table.assignment(P).unwrap().replicas.clone()];
        let mut group = Model { voters, may: None, late: Vec::new() };
        for _ in 0..400 {
            let before = group.voters.clone();
            group.step(&mut state, &mut random);
            let known = state.electorates(P);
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
fn a_map_of_the_format_before_moves_were_bound_is_read() {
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
fn the_partition_count_is_unknown_before_the_founding() {
    assert_eq!(State::default().layout().unwrap_err().kind(), Kind::Unavailable);
}
