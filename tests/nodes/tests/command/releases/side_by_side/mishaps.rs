//! Upgrades that do not go as planned: downgrades and failed transfers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::altered::{Altered, Transfers};
use catga_tests::name;
use futures_util::future::{join, join3};

use super::fleet::{Fleet, Log};
use super::tills::{PAY_RUNS, Parts, Pay, builder};
use super::{WHOLE, assert_writes};

/// Takes this many seconds, and records no event.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.sweep")]
struct Sweep(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.tick")]
struct Tick;

struct Chores {
    host: Arc<dyn Host>,
    ticks: Arc<AtomicU32>,
}

#[service]
impl Chores {
    async fn sweep(&self, cmd: Sweep, _tx: &mut Tx) -> Answer<()> {
        self.host.sleep(Duration::from_secs(cmd.0)).await;
        Ok(())
    }

    async fn tick(&self, _cmd: Tick) -> Answer<()> {
        self.ticks.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

fn with_chores(fleet: &Fleet, number: usize, release: usize, ticks: &Arc<AtomicU32>) -> Builder {
    let host: Arc<dyn Host> = fleet.cluster.host(number).clone();
    let chores = Chores { host: host.clone(), ticks: ticks.clone() };
    builder(release, Parts::Aggregate).service(move |_| chores).host(host)
}

#[test]
fn an_outdated_leader_runs_no_jobs() {
    run(8, async |host| {
        let (fleet, ticks) = (Fleet::new(&host, Log::Raft, WHOLE), Arc::new(AtomicU32::new(0)));
        let builder = |it, release| {
            with_chores(&fleet, it, release, &ticks).schedule("each-second", "* * * * * *", || Tick)
        };
        for (release, has_ticks) in [(1, true), (2, true), (1, false), (2, true)] {
            let before = ticks.load(Ordering::Relaxed);
            let nodes = fleet.cluster.start_all(|number| builder(number, release)).await;
            assert_eq!(nodes[0].send(Pay(0)).await.is_ok(), has_ticks, "release {release}");
            fleet.pass(5).await;
            assert!(nodes.iter().any(|node| node.cluster().status().is_leader));
            fleet.cluster.stop(&nodes).await;
            assert_eq!(ticks.load(Ordering::Relaxed) > before, has_ticks, "release {release}");
        }
    });
}

#[test]
fn an_older_node_that_cannot_take_the_leadership_still_holds_the_events_back() {
    run(9, async |host| {
        let fleet = Fleet::new(&host, Log::Raft, WHOLE);
        let transfers = Arc::new(Transfers::default());
        let start_newer = async |number: usize| {
            let backend = Altered(fleet.cluster.config(number), transfers.clone());
            let builder = with_chores(&fleet, number, 1, &Arc::default()).name(name(number));
            let node = Box::pin(builder.backend(backend).start()).await;
            fleet.serve(number, node.expect("a node starts"));
        };
        join3(fleet.start(0, 0), start_newer(1), start_newer(2)).await;
        fleet.pass(2).await;
        transfers.are_refused.store(true, Ordering::Relaxed);
        fleet.replace(0, 0).await;
        fleet.pass(12).await;

        let mut newer = [1, 2].map(|number| fleet.node(number)).into_iter();
        let leader = newer.find(|node| node.cluster().status().is_leader).expect("one leads");
        let Err(Failure::Fault(fault)) = leader.send(Pay(0)).await else {
            panic!("the first node could not read the event");
        };
        assert_eq!(fault.code(), FaultCode::UpgradePending);
        assert_eq!(leader.send(Sweep(0)).await, Ok(()));
        let warnings = leader.health().degraded.concat();
        assert!(warnings.contains("node1 has not taken the leadership"), "{warnings}");
        let refused = transfers.refused.load(Ordering::Relaxed);
        assert!((2..10).contains(&refused), "{refused}");

        transfers.are_refused.store(false, Ordering::Relaxed);
        let leads = || fleet.node(0).cluster().status().is_leader;
        fleet.cluster.wait_until("the older node leads", leads).await;
        assert_eq!(leader.send(Pay(0)).await, Ok(100));
        assert_writes(&fleet, 0, 0).await;
    });
}

#[test]
fn an_older_release_holds_nothing_back_while_it_drains() {
    run(10, async |host| {
        let fleet = Fleet::new(&host, Log::Raft, WHOLE);
        let builder = with_chores(&fleet, 0, 0, &Arc::default()).name(name(0));
        let former = builder.backend(fleet.cluster.config(0));
        let (former, (), ()) =
            join3(Box::pin(former.start()), fleet.start(1, 1), fleet.start(2, 1)).await;
        let former = former.expect("a node starts");
        fleet.pass(2).await;
        assert!(former.cluster().status().is_leader);
        let drain = async {
            fleet.pass(1).await;
            former.shutdown().await;
        };
        let take_over = async {
            fleet.pass(2).await;
            assert_eq!(fleet.node(1).cluster().lead(name(1)).await, Ok(()));
        };
        let sweep = async { former.send(Sweep(4)).await.is_ok() };
        Box::pin(join(sweep, join(drain, take_over))).await;
    });
}

#[test]
fn a_command_backs_off_while_its_older_handler_takes_no_commands() {
    run(11, async |host| {
        let parts = [Parts::Projection, Parts::All, Parts::All];
        let fleet = Fleet::new(&host, Log::BalancedRaft, parts);
        let unbalanced = fleet.cluster.start(2, builder(0, Parts::All));
        let ((), (), _older) = join3(fleet.start(0, 0), fleet.start(1, 1), unbalanced).await;
        fleet.pass(2).await;
        fleet.node(0).cluster().lead(name(0)).await.expect("it leads");
        fleet.pass(1).await;
        let before = PAY_RUNS.get();
        assert!(fleet.node(1).send(Pay(0)).await.is_err());
        let runs = PAY_RUNS.get() - before;
        assert!((2..300).contains(&runs), "{runs} runs until the deadline");
    });
}
