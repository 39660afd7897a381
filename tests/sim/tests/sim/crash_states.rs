//! Starts a node on every state that a power cut could leave after each disk operation.

use catga_fuzz::by_tier;
use catga_sim::{RetentionRecording, record};

#[test]
fn acknowledged_orders_survive_a_power_cut_after_any_disk_operation() {
    let (mut checked, mut zeroed, every) = (0, 0, by_tier(5, 1));
    for seed in 1..=by_tier(1, 4) {
        let recorded = record(seed, 60);
        let (states, coverage) = match recorded.check(seed, every) {
            Ok(done) => done,
            Err(violation) => panic!("seed {seed}: {violation}"),
        };
        assert!(states * every > recorded.operations(), "{states}");
        assert!(coverage.lost_writes > 0 && coverage.torn_writes > 0, "{coverage:?}");
        checked += states;
        zeroed += recorded.zero_writes();
    }
    println!("{checked} states were checked");
    assert!(checked > by_tier(130, 2_000), "{checked}");
    assert!(zeroed > 0, "no run has written zeros ahead of its log");
}

#[test]
fn a_projection_keeps_forgotten_events_through_a_power_cut_after_any_disk_operation() {
    let recorded = RetentionRecording::record(1);
    // An odd step takes each kind of state.
    let every = by_tier(15, 1);
    let (states, coverage) = recorded.check(1, every).unwrap_or_else(|it| panic!("{it}"));
    println!("{states} states of {} operations were checked", recorded.operations());
    assert!(states > by_tier(40, 600), "{states}");
    assert!(coverage.lost_writes > 0 && coverage.torn_writes > 0, "{coverage:?}");
}
