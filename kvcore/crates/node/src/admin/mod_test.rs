use super::*;

#[test]
fn estimated_duration_depends_on_concurrent_senders() {
    let moves = |targets: usize, each: usize| -> Vec<PlannedMove> {
        let to = |nth: usize| Some(format!("new-{}", nth % targets + 1));
        let one = |nth| PlannedMove { to: to(nth), bytes: 100, ..PlannedMove::default() };
        (0..targets * each).map(one).collect()
    };
    let assert_near = |seconds: f64, expected: f64| {
        assert!((seconds - expected).abs() < 1e-9, "{seconds}, not {expected}");
    };
    assert_near(estimate_seconds(10, 10, 1, &moves(1, 8)), 80.0);
    assert_near(estimate_seconds(10, 10, 4, &moves(1, 8)), 20.0);
    assert_near(estimate_seconds(10, 10, 1, &moves(2, 4)), 40.0);
    assert_near(estimate_seconds(3, 10, 8, &moves(1, 9)), 30.0);
    // Even a tiny move has a fixed cost.
    assert_near(estimate_seconds(10, 1_000_000, 2, &moves(1, 8)), 4.0 * MOVE_OVERHEAD_SECS);
    assert_near(estimate_seconds(10, 10, 1, &[]), 0.0);
}
