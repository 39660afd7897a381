//! Transfers that are interrupted or corrupted, and power failures while a snapshot is installed.

use super::*;

#[test]
fn interrupted_transfer_is_resumed() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let leader = Leader::new(seed, 3).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let whole = bytes(&ship_all(&leader, &open(&machine(99)).await.expect("new")).await);
            let mut sum = 0;
            for stop in [3, 5, 4, 9] {
                let mut parts = 0;
                let until = |_, _: &mut Vec<u8>| {
                    parts += 1;
                    parts <= stop
                };
                let (_, sent) = ship(&leader, &follower, 1, until).await.expect("pieces");
                sum += bytes(&sent);
            }
            // A restarted process continues the transfer.
            host.crash().await;
            let follower = open(&host).await.expect("as it was");
            sum += bytes(&ship_all(&leader, &follower).await);
            // Incomplete frames are sent again.
            assert!((whole..whole + 5 * 2 * PART).contains(&sum), "{sum} of {whole}");
            check(&leader, &host, &follower).await;
        });
    }
}

#[test]
fn new_leader_continues_an_interrupted_transfer() {
    for seed in 0..6 {
        catga_virtual_host::run(seed, async |_| {
            let leader = Leader::new(seed, 4).await;
            // Another node with the same history in other batches, and some more effects.
            let mut other = Leader::new(seed, 0).await;
            for some in leader.entries()[1..].chunks(7) {
                other.replica.log().apply(some).expect("applied");
                other.snapshot = other.replica.log().checkpoint().await.expect("a checkpoint");
            }
            other.checkpoint(5).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let until = |at: PieceOffset, _: &mut Vec<u8>| at.piece < 3;
            let (_, sent) = ship(&leader, &follower, 1, until).await.expect("pieces");
            assert!(sent.iter().any(|(at, _)| at.piece == 2));
            let sent = ship_all_from(&other, &follower, 2).await;
            assert!(sent.iter().all(|(at, _)| at.piece > 2), "{sent:?}");
            check(&other, &host, &follower).await;
        });
    }
}

async fn ship_all_from(leader: &Leader, follower: &Replica<ScriptedLog>, source: u64) -> Sent {
    let (snapshot, sent) = ship(leader, follower, source, |_, _| true).await.expect("every piece");
    follower.log().install_snapshot(snapshot).await.expect("installed");
    sent
}

#[test]
fn corrupt_parts_are_requested_again() {
    for seed in 0..10 {
        catga_virtual_host::run(seed, async |_| {
            let leader = Leader::new(seed, 3).await;
            let host = machine(seed);
            let follower = open(&host).await.expect("a new disk");
            let mut random = Random::new(seed);
            // Flips one bit in each of several pieces.
            let mut corrupt = BTreeSet::new();
            let change = |at: PieceOffset, part: &mut Vec<u8>| {
                if random.below(3) == 0 && corrupt.insert(at.piece) {
                    let place = random.below(part.len());
                    part[place] ^= 1 << random.below(8);
                }
                true
            };
            let (snapshot, _) = ship(&leader, &follower, 1, change).await.expect("every piece");
            assert!(corrupt.len() > 2);
            follower.log().install_snapshot(snapshot).await.expect("installed");
            check(&leader, &host, &follower).await;
        });
    }
}

#[test]
fn transfer_fails_after_repeated_corruption() {
    catga_virtual_host::run(1, async |_| {
        let leader = Leader::new(1, 3).await;
        let host = machine(1);
        let follower = open(&host).await.expect("a new disk");
        let flip = |at: PieceOffset, part: &mut Vec<u8>| {
            if at.piece == 1 && at.offset <= 500 && at.offset + part.len() as u64 > 500 {
                part[(500 - at.offset) as usize] ^= 4;
            }
            true
        };
        let error = ship(&leader, &follower, 1, flip).await.expect_err("it stays corrupt");
        assert_eq!(error.code(), FaultCode::Unreadable, "{error}");
        // An intact copy is accepted afterwards.
        ship_all(&leader, &follower).await;
        check(&leader, &host, &follower).await;
    });
}

#[test]
fn power_failure_during_install_leaves_the_old_or_the_new_state() {
    let mut found = [0; 2];
    for seed in 0..2 {
        let Recorded { recording, entries: leader_entries, lagging, snapshot, installed } =
            recorded(seed);
        let states = CrashStates::new(recording, seed).random(2);
        for state in states {
            catga_virtual_host::run(seed, async |_| {
                let host = VirtualHost::with_disk(seed, state.disk);
                host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
                let after = (state.after, state.lost);
                let follower = open(&host).await.unwrap_or_else(|fault| {
                    panic!("seed {seed}, {after:?}: {fault}");
                });
                let applied = follower.log().applied();
                let entries = leader_entries.iter();
                let entries: Vec<_> =
                    entries.filter(|entry| Some(entry.index) <= applied).cloned().collect();
                let is_new = applied == snapshot;
                assert!(is_new || applied <= lagging, "{after:?}: {applied:?}");
                // Once the snapshot is installed, the log below it may be trimmed.
                assert!(is_new || state.after < installed, "{after:?}: {applied:?}");
                found[usize::from(is_new)] += 1;
                let model = in_memory(&entries).await;
                assert_eq!(
                    visible_state(&*follower).await,
                    visible_state(&*model).await,
                    "{after:?}"
                );
                if !is_new && state.after.is_multiple_of(7) {
                    let leader = leader(seed).await;
                    ship_all(&leader, &follower).await;
                    check(&leader, &host, &follower).await;
                }
                host.crash().await;
            });
        }
    }
    assert!(found.iter().all(|found| *found > 20), "{found:?}");
}

async fn leader(seed: u64) -> Leader {
    Leader::new(seed, 4).await
}

/// The disk operations of a lagging follower while it installs a snapshot.
struct Recorded {
    recording: Recording,
    entries: Vec<Delivered>,
    lagging: Option<LogIndex>,
    snapshot: Option<LogIndex>,
    /// The number of disk operations when the snapshot was installed.
    installed: usize,
}

fn recorded(seed: u64) -> Recorded {
    catga_virtual_host::run(seed, async |_| {
        let leader = leader(seed).await;
        let host = machine(seed);
        let follower = open(&host).await.expect("a new disk");
        let (held, _) = leader.split();
        for some in held[..held.len() / 2].chunks(20) {
            follower.log().apply(some).expect("applied");
            follower.log().checkpoint().await.expect("a checkpoint");
        }
        follower.log().apply(&held[held.len() / 2..][..1]).expect("applied");
        let lagging = follower.log().applied();
        host.disk().record();
        ship_all(&leader, &follower).await;
        let installed = host.disk().recorded();
        let recording = host.disk().recording().expect("it records");
        let entries = leader.entries();
        let snapshot = leader.snapshot.upto;
        Recorded { recording, entries, lagging, snapshot, installed }
    })
}

#[test]
fn a_segment_that_is_found_corrupt_during_the_transfer_awaits_its_repair() {
    catga_virtual_host::run(1, async |_| {
        let mut leader = Leader::new(1, 4).await;
        let host = machine(1);
        let mut options = options_on(&host);
        options.disk = options.disk.map(DiskOptions::with_repair);
        let follower = scripted_replica_on(host.clone(), options).await.expect("a new disk");
        ship_all(&leader, &follower).await;
        leader.checkpoint(10).await;
        let (snapshot, _) = ship(&leader, &follower, 1, |_, _| true).await.expect("every piece");

        let history = follower.log().repairable();
        host.disk().flip_bit("/data/history/0000000000000001.history", 300).expect("there");
        history.scrub(0);
        follower.log().install_snapshot(snapshot).await.expect("installed");
        assert_eq!((follower.log().applied(), history.damaged().len()), (leader.snapshot.upto, 1));
    });
}
