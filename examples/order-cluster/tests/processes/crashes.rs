//! Crash tests of the order service: it is killed repeatedly under load, and loses no acknowledged order.
//!
//! A single node is killed more than 30 times, with more than 20,000 acknowledged orders. In a cluster of
//! three nodes the leader is killed more than 30 times and all nodes at once several times, with more than
//! 50,000 acknowledged orders. Afterwards every order is on every node exactly once. A debug build has
//! an eighth of the orders. Without `CATGA_LONG_TESTS`, each test has at most three kills.

mod harness;

use std::time::Duration;

use catga_crash_test::{KillTiming, Target};
use catga_fuzz::by_tier;
use fastrand::Rng;

use self::harness::CrashTest;

/// Reading the orders back after each kill takes most of the time of a debug build.
fn scaled(test: CrashTest) -> CrashTest {
    let kills = by_tier(3, test.kills);
    let orders = test.orders * kills / test.kills / if cfg!(debug_assertions) { 8 } else { 1 };
    CrashTest { orders, kills, ..test }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_under_load_loses_nothing() {
    let test = scaled(CrashTest { clients: 16, orders: 7_200, kills: 12 });
    let done = test.standalone(|_| KillTiming::UnderLoad).await;
    println!("{done}");
    done.audit_after_restart().await;
}

fn in_burst(rng: &mut Rng) -> KillTiming {
    KillTiming::InBurst(Duration::from_micros(rng.u64(100..15_000)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_in_bursts_loses_nothing() {
    let test = scaled(CrashTest { clients: 32, orders: 6_600, kills: 11 });
    println!("{}", test.standalone(in_burst).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_during_startup_loses_nothing() {
    let test = scaled(CrashTest { clients: 16, orders: 6_600, kills: 8 });
    let done = test.standalone(|rng| KillTiming::DuringStartup(rng.f64())).await;
    println!("{done}");
    assert_eq!(done.report.kills_during_startup, by_tier(3, 8), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_leader_is_killed_under_load_loses_nothing() {
    let test = scaled(CrashTest { clients: 24, orders: 24_000, kills: 20 });
    let done = test.cluster(|_| (Target::Leader, KillTiming::UnderLoad)).await;
    println!("{done}");
    done.audit_after_restart().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_leader_is_killed_in_bursts_loses_nothing() {
    let test = scaled(CrashTest { clients: 48, orders: 10_000, kills: 8 });
    println!("{}", test.cluster(|rng| (Target::Leader, in_burst(rng))).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_leader_is_killed_again_during_startup_loses_nothing() {
    let test = scaled(CrashTest { clients: 24, orders: 8_000, kills: 6 });
    let done = test.cluster(|rng| (Target::Leader, KillTiming::DuringStartup(rng.f64()))).await;
    println!("{done}");
    assert_eq!(done.report.kills_during_startup, by_tier(3, 6), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_nodes_are_killed_at_once_loses_nothing() {
    let timing = |rng: &mut Rng| match rng.u8(..3) {
        0 => KillTiming::UnderLoad,
        1 => in_burst(rng),
        _ => KillTiming::DuringStartup(rng.f64()),
    };
    let test = scaled(CrashTest { clients: 24, orders: 10_000, kills: 6 });
    let done = test.cluster(|rng| (Target::All, timing(rng))).await;
    println!("{done}");
    done.audit_after_restart().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_down_while_the_log_was_trimmed_catches_up() {
    let test = CrashTest { clients: 16, orders: by_tier(2_000, 4_000), kills: by_tier(1, 2) };
    let done = test.short_log(|_| (Target::Follower, KillTiming::WithDowntime(800))).await;
    println!("{done}");
    assert!(done.installed_snapshots() >= by_tier(1, 2), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_repeatedly_during_catch_up_loses_nothing() {
    let test = CrashTest { clients: 16, orders: by_tier(2_000, 4_000), kills: by_tier(1, 2) };
    let done = test.short_log(|_| (Target::Follower, KillTiming::DuringCatchUp(800, 3))).await;
    println!("{done}");
    assert!(
        done.report.kills_during_catch_up > 0 && done.installed_snapshots() >= by_tier(1, 2),
        "{done}"
    );
}
