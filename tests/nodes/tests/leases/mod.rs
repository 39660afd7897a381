//! Leases and singletons, on one node, on Raft and on a server.

mod golden;
mod singletons;

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore_on};
use catga::{Builder, FaultCode, Lease};
use catga_fuzz::by_tier;
use catga_host::{Host, timeout};
use catga_testkit::{VirtualHost, run};
use catga_tests::{TestCluster, fault, leader};
use futures_util::future::join_all;

const SECOND: Duration = Duration::from_secs(1);

/// Shorter than the default, since virtual time is not free.
const LEASE_TIME: Duration = Duration::from_secs(9);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "page.print")]
struct Print {
    token: u64,
    /// How long the handler takes after it has required the lease.
    seconds: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "page.printed", stream = Tray, key = tray)]
struct Printed {
    tray: u32,
}

#[derive(Clone, Default)]
struct Tray;

#[aggregate(name = "tray")]
impl Tray {
    fn printed(&mut self, _event: &Printed) {}
}

struct Printer;

#[service]
impl Printer {
    /// It ignores the fault, and must record nothing all the same.
    async fn print(&self, cmd: Print, tx: &mut Tx) -> Answer<()> {
        let _ = tx.require_lease("printer", cmd.token).await;
        tokio::time::sleep(SECOND * cmd.seconds as u32).await;
        tx.append(Printed { tray: 1 });
        Ok(())
    }
}

fn printer(_number: usize) -> Builder {
    let mut limits = catga::Limits::default();
    limits.lease_time = LEASE_TIME;
    Catga::builder().limits(limits).service(|_| Printer)
}

async fn alone(host: &Arc<VirtualHost>) -> Node {
    printer(0).host(host.clone()).start().await.expect("it starts")
}

async fn acquire(node: &Node) -> Lease {
    node.lease("printer").acquire().await.expect("granted")
}

async fn is_free(node: &Node) -> bool {
    node.lease("printer").try_acquire().await.expect("answered").is_some()
}

async fn holders(node: &Node) -> Vec<String> {
    let leases = node.leases("", 1000).await.expect("listed").items;
    leases.into_iter().map(|it| format!("{} at {}", it.name, it.node)).collect()
}

fn both_clusters(test: impl AsyncFn(&Arc<VirtualHost>, TestCluster)) {
    run(1, async |host| test(&host, TestCluster::on_raft(&host, 1, 3)).await);
    run(2, async |host| test(&host, TestCluster::on_server(&host, 2, 3)).await);
}

#[test]
fn a_lease_is_renewed_until_it_is_dropped_and_its_tokens_rise() {
    both_clusters(async |host, cluster| {
        let nodes = cluster.start_all(printer).await;
        let mut last = 0;
        for (number, node) in nodes.iter().enumerate() {
            let lease = timeout(&**host, SECOND, acquire(node)).await.expect("at once");
            assert!(std::mem::replace(&mut last, lease.token()) < lease.token());
            assert!(timeout(&**host, LEASE_TIME * 2, lease.lost()).await.is_err());
            for other in &nodes {
                assert!(!is_free(other).await);
            }
            let listed = nodes[0].leases("", 1).await.expect("listed").items.remove(0);
            assert_eq!((listed.node, listed.token), (format!("node{}", number + 1), last));
        }
    });
}

#[test]
fn a_lease_passes_on_within_its_time_and_a_second_after_a_kill() {
    both_clusters(async |host, cluster| {
        let nodes = cluster.start_all(printer).await;
        let killed = leader(&nodes);
        let other = &nodes[(killed + 1) % 3];
        let _unwanted = nodes[killed].lease("scanner").acquire().await.expect("granted");
        let lease = acquire(&nodes[killed]).await;
        host.sleep(SECOND / 100).await;
        cluster.kill(killed).await;
        assert!(!lease.is_held());
        let next = timeout(&**host, LEASE_TIME + SECOND, acquire(other)).await.expect("in time");
        assert!(next.token() > lease.token());
        assert_eq!(holders(other).await, [format!("printer at {}", other.name())]);
    });
}

#[test]
fn an_isolated_holder_loses_its_lease_before_another_gets_it() {
    both_clusters(async |host, cluster| {
        let nodes = cluster.start_all(printer).await;
        let lease = acquire(&nodes[0]).await;
        cluster.isolate(0);
        let lost = async {
            lease.lost().await;
            host.now()
        };
        let taken = async { (acquire(&nodes[1]).await, host.now()) };
        let (lost_at, (next, taken_at)) = tokio::join!(lost, taken);
        assert!(lost_at + LEASE_TIME / 10 <= taken_at, "{lost_at:?}, {taken_at:?}");
        cluster.heal();
        host.sleep(LEASE_TIME).await;
        assert!(!lease.is_held() && next.is_held());
        let stale = nodes[0].send(Print { token: lease.token(), seconds: 0 }).await;
        assert_eq!(fault(stale).code(), FaultCode::LeaseLost);
        nodes[0].send(Print { token: next.token(), seconds: 0 }).await.expect("printed");
        drop(next);
        assert!(acquire(&nodes[0]).await.is_held());
    });
}

#[test]
fn a_lease_outlasts_a_failover() {
    both_clusters(async |host, cluster| {
        let nodes = cluster.start_all(|it| printer(it).limits(catga::Limits::default())).await;
        let killed = leader(&nodes);
        let lease = acquire(&nodes[(killed + 1) % 3]).await;
        host.sleep(SECOND * 9).await;
        cluster.kill(killed).await;
        assert!(timeout(&**host, SECOND * 40, lease.lost()).await.is_err());
    });
}

#[test]
fn an_effect_does_not_count_if_the_lease_ends_while_its_handler_runs() {
    run(1, async |host| {
        let node = alone(&host).await;
        let lease = acquire(&node).await;
        let print = node.send(Print { token: lease.token(), seconds: 2 });
        let release = async {
            host.sleep(SECOND).await;
            lease.release().await;
        };
        assert_eq!(fault(tokio::join!(print, release).0).code(), FaultCode::LeaseLost);
        assert!(node.events().of::<Printed>().page(1).await.expect("read").events.is_empty());
    });
}

#[test]
fn tasks_of_one_process_take_turns_and_a_dropped_wait_holds_nothing() {
    run(1, async |host| {
        let node = alone(&host).await;
        let first = node.lease(" printer\n").acquire().await.expect("granted");
        assert!(timeout(&*host, LEASE_TIME * 2, acquire(&node)).await.is_err());
        drop(first);
        assert!(is_free(&node).await);
        for polls in 0..20 {
            let mut wait = Box::pin(acquire(&node));
            assert!(futures_util::poll!(&mut wait).is_pending());
            for _ in 0..polls {
                tokio::task::yield_now().await;
            }
            drop(wait);
            assert!(is_free(&node).await);
        }
        host.sleep(SECOND).await;
        assert_eq!(holders(&node).await, [""; 0]);
        let idle = node.position();
        host.sleep(LEASE_TIME * 2).await;
        assert_eq!(node.position(), idle);
    });
}

#[test]
fn wrong_names_and_too_many_leases_are_refused() {
    run(1, async |host| {
        let node = alone(&host).await;
        for name in [" ".to_owned(), "n".repeat(256)] {
            let refused = node.lease(name).acquire().await.expect_err("refused");
            assert_eq!(refused.code(), FaultCode::InvalidMessage);
        }
        let all = join_all((0..1024).map(|it| node.lease(format!("{it:0255}")).acquire())).await;
        assert!(all.iter().all(Result::is_ok));
        let refused = node.lease("printer").acquire().await.expect_err("refused");
        assert_eq!(refused.code(), FaultCode::Overloaded);
        assert!(node.health().findings.iter().any(|it| it.code == "nearly-full"));
        let before = node.position().offset.0;
        host.sleep(LEASE_TIME + SECOND).await;
        assert_eq!(node.position().offset.0 - before, 3, "one renewal serves all leases");
    });
}

#[test]
fn busy_nodes_all_get_leases_with_other_names() {
    run(1, async |host| {
        let nodes = TestCluster::on_raft(&host, 1, 3).start_all(printer).await;
        let seconds = by_tier(1, 2);
        let until = host.now() + SECOND * seconds;
        let work = async |node: &Node, worker: usize| {
            let mut turns = 0;
            while host.now() < until {
                let name = format!("{} {worker} {turns}", node.name());
                node.lease(name).acquire().await.expect("granted").release().await;
                turns += 1;
            }
            turns
        };
        let turns = join_all((0..12).map(|worker| work(&nodes[worker % 3], worker))).await;
        assert!(turns.iter().all(|turns| *turns >= 10 * seconds), "{turns:?}");
    });
}

#[test]
fn each_node_gets_turns_at_a_lease_that_all_keep_asking_for() {
    run(1, async |host| {
        let nodes = TestCluster::on_raft(&host, 1, 3).start_all(printer).await;
        let until = host.now() + SECOND * 15;
        let work = async |node: &Node| {
            let mut turns = 0;
            while host.now() < until {
                let _lease = acquire(node).await;
                host.sleep(SECOND / 10).await;
                turns += 1;
            }
            turns
        };
        let turns = join_all(nodes.iter().map(work)).await;
        assert!(turns.iter().all(|turns| *turns >= 8), "{turns:?}");
    });
}

#[test]
fn a_stopping_node_releases_a_lease_that_its_program_keeps() {
    run(1, async |host| {
        let nodes = TestCluster::on_raft(&host, 1, 3).start_all(printer).await;
        let (lease, waiting) = (acquire(&nodes[0]).await, nodes[0].lease("printer").acquire());
        let (refused, _) = tokio::join!(waiting, nodes[0].shutdown());
        assert_eq!(refused.expect_err("refused").code(), FaultCode::ShuttingDown);
        assert!(!lease.is_held() && is_free(&nodes[1]).await);
    });
}

#[test]
fn a_single_node_need_not_wait_for_its_former_process() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        let former = acquire(&cluster.start_alone(0, printer(0)).await.expect("it starts")).await;
        cluster.kill(0).await;
        let node = cluster.start_alone(0, printer(0)).await.expect("it starts");
        let lease = timeout(&*host, SECOND, acquire(&node)).await.expect("at once");
        assert!(lease.token() > former.token());
    });
}

#[test]
fn a_short_job_outwaits_a_holder_that_has_died_before_its_start() {
    run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 1);
        let _former = acquire(&cluster.start(0, printer(0)).await).await;
        cluster.kill(0).await;
        host.sleep(LEASE_TIME * 2).await;
        assert!(is_free(&cluster.start(0, printer(0)).await).await);
    });
}

#[test]
fn a_restored_journal_grants_higher_tokens_and_only_after_resume() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        let node = cluster.start_alone(0, printer(0)).await.expect("it starts");
        let mut lease = acquire(&node).await;
        node.backup("/backups").await.expect("a backup");
        for _ in 0..50 {
            lease.release().await;
            lease = acquire(&node).await;
        }
        node.shutdown().await;
        let machine: Arc<dyn Host> = cluster.host(0).clone();
        restore_on(&machine, "/backups", Which::Latest, "/restored", "node1").await.expect("done");
        let node =
            cluster.assign(0, printer(0)).data_dir("/restored").start().await.expect("starts");
        let refused = node.lease("scanner").try_acquire().await.expect_err("refused");
        assert!(refused.message().contains("`resume`"), "{refused}");
        assert!(timeout(&*host, LEASE_TIME * 2, acquire(&node)).await.is_err());
        let findings = async {
            host.sleep(SECOND).await;
            node.health().degraded.concat()
        };
        let (_, findings) = tokio::join!(timeout(&*host, SECOND * 2, acquire(&node)), findings);
        assert!(findings.contains("`resume`"), "{findings}");
        node.resume_restored().await.expect("resumed");
        let resumed_at = host.now();
        assert!(acquire(&node).await.token() > lease.token());
        assert!(host.now() >= resumed_at + LEASE_TIME, "the former holder times out");
    });
}

#[test]
fn a_wrong_clock_does_not_reach_the_tokens() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(printer).await;
        let wrong = (leader(&nodes) + 1) % 3;
        let _kept = nodes[wrong].lease("scanner").acquire().await.expect("granted");
        cluster.host(wrong).step_wall(Duration::from_hours(24 * 365));
        let first = acquire(&nodes[leader(&nodes)]).await.token();
        let second = acquire(&nodes[wrong]).await.token();
        assert!((first + 1..first + 1000).contains(&second), "{first}, {second}");
    });
}

#[test]
fn a_node_with_a_wrong_clock_keeps_its_leases_after_an_election_and_gets_no_more() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(printer).await;
        let wrong = (leader(&nodes) + 1) % 3;
        let next = &nodes[(wrong + 1) % 3];
        let kept = acquire(&nodes[wrong]).await;
        cluster.host(wrong).step_wall(Duration::from_hours(1));
        next.cluster().lead(next.name().to_string()).await.expect("it leads");
        host.sleep(SECOND).await;

        let wanted = nodes[wrong].lease("scanner").acquire();
        assert!(timeout(&*host, LEASE_TIME * 2, wanted).await.is_err());
        assert!(kept.is_held());
    });
}

#[test]
fn each_node_reports_a_holder_whose_lease_time_is_hours() {
    run(1, async |host| {
        let (cluster, mut mistyped) = (TestCluster::on_raft(&host, 1, 3), catga::Limits::default());
        mistyped.lease_time = Duration::from_hours(30);
        let builder = |number| match number {
            1 => printer(number).limits(mistyped.clone()),
            _ => printer(number),
        };
        let nodes = cluster.start_all(builder).await;
        for (holder, is_reported) in [(0, false), (1, true)] {
            let _lease = acquire(&nodes[holder]).await;
            host.sleep(SECOND).await;
            let findings = nodes[2].health().findings;
            assert_eq!(findings.iter().any(|it| it.code == "lease-time-long"), is_reported);
        }
    });
}
