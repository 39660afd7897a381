//! `node.append`: events without a handler, at an expected version and under a key.

use catga::messages::Appended;
use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_testkit::run;
use catga_tests::{TestCluster, leader};
use futures_util::future::join_all;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "meter.installed", stream = Meter, key = meter)]
struct Installed {
    meter: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "meter.read", stream = Meter, key = meter)]
struct Read {
    meter: u32,
    units: u64,
}

#[derive(Clone)]
struct Meter(u64);

#[aggregate(name = "meter")]
impl Meter {
    fn installed(_event: &Installed) -> Self {
        Self(0)
    }

    fn read(&mut self, event: &Read) {
        self.0 += event.units;
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "meter.remove", reply = u64)]
struct Remove(u32);

struct Meters;

#[service]
impl Meters {
    async fn remove(&self, Remove(meter): Remove, tx: &mut Tx) -> Answer<u64> {
        let mut loaded = tx.load::<Meter>(&meter).await?.expect("it exists");
        loaded.end(Read { meter, units: 0 });
        Ok(loaded.0)
    }
}

fn meters(_number: usize) -> Builder {
    Catga::builder().service(|_| Meters)
}

fn read(units: u64) -> [Read; 1] {
    [Read { meter: 1, units }]
}

fn outcome(appended: Result<Appended, Fault>) -> Result<u64, FaultCode> {
    appended.map(|it| it.version).map_err(|fault| fault.code())
}

#[test]
fn each_node_appends_at_the_expected_version_and_once_for_a_key() {
    for is_on_raft in [true, false] {
        run(1, async |host| {
            let cluster = match is_on_raft {
                true => TestCluster::on_raft(&host, 1, 3),
                false => TestCluster::on_server(&host, 1, 3),
            };
            let nodes = cluster.start_all(meters).await;
            let first = nodes[1].append([Installed { meter: 1 }]).and(read(1)).expect(0).await;
            assert_eq!(outcome(first), Ok(2));
            let install = |node: usize, version| {
                nodes[node].append([Installed { meter: 2 }]).expect(version).key("install")
            };
            let leading = leader(&nodes);
            assert_eq!(outcome(install(leading, 0).await), Ok(1));
            assert_eq!(outcome(install((leading + 1) % 3, 1).await), Ok(1));
            let racing = nodes.iter().map(|node| node.append(read(10)).expect(2).into_future());
            let mut raced = Vec::from_iter(join_all(racing).await.into_iter().map(outcome));
            raced.sort_by_key(Result::is_err);
            assert_eq!(raced, [Ok(3), Err(FaultCode::WrongVersion), Err(FaultCode::WrongVersion)]);
            let keyed = |node: &Node, units| {
                let node = node.clone();
                async move { node.append(read(units)).expect(3).key("march").await }
            };
            let retries = join_all(nodes.iter().map(|node| keyed(node, 100))).await;
            assert!(retries.iter().all(|it| *it == retries[0]), "{retries:?}");
            assert_eq!(outcome(nodes[2].append(read(1000)).await), Ok(5));
            assert_eq!(outcome(keyed(&nodes[0], 100).await), Ok(4));
            assert_eq!(outcome(keyed(&nodes[1], 7).await), Err(FaultCode::PayloadMismatch));
            assert_eq!(nodes[0].send(Remove(1)).await, Ok(1111));
            assert_eq!(
                outcome(nodes[1].append(read(1)).expect(6).await),
                Err(FaultCode::StreamEnded)
            );
        });
    }
}

#[test]
fn an_append_with_a_key_counts_once_through_a_failover() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(meters).await;
        let killed = leader(&nodes);
        let node = &nodes[(killed + 1) % 3];
        node.append([Installed { meter: 1 }]).await.expect("installed");
        let appends = async {
            for version in 1..=50 {
                let appended = node.append(read(1)).expect(version).key(version.to_string()).await;
                assert_eq!(outcome(appended), Ok(version + 1));
            }
        };
        let kill = async {
            let start = node.position().offset.0;
            cluster.wait_until("some appends", || node.position().offset.0 > start + 5).await;
            cluster.kill(killed).await;
        };
        tokio::join!(appends, kill);
        assert_eq!(node.send(Remove(1)).await, Ok(50));
    });
}

#[test]
fn events_that_would_make_their_stream_unreadable_are_refused() {
    run(1, async |host| {
        let node = meters(0).host(host.clone()).start().await.expect("it starts");
        let installed = |meter| [Installed { meter }];
        assert_eq!(outcome(node.append(read(1)).await), Err(FaultCode::Unreadable));
        assert_eq!(outcome(node.append(read(1)).expect(1).await), Err(FaultCode::WrongVersion));
        node.append(installed(1)).await.expect("installed");
        let refused = [
            (node.append(installed(1)), FaultCode::StreamExists),
            (node.append(installed(1)).expect(1), FaultCode::StreamExists),
            (node.append(installed(2)).expect(5), FaultCode::WrongVersion),
            (node.append(read(1)).expect(0), FaultCode::WrongVersion),
            (node.append(read(1)).and(installed(1)), FaultCode::StreamExists),
            (node.append(installed(2)).and(read(1)), FaultCode::InvalidMessage),
            (node.append(Vec::<Read>::new()), FaultCode::InvalidMessage),
            (node.append((0..50_000).flat_map(read)), FaultCode::CommandTooLarge),
        ];
        for (append, code) in refused {
            assert_eq!(outcome(append.await), Err(code));
        }
        node.append(read(1)).await.expect("appended");
        assert_eq!(node.send(Remove(1)).await, Ok(1));
    });
}

#[test]
fn an_append_counts_only_under_its_lease_and_its_retry_also_later() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(meters).await;
        nodes[0].append([Installed { meter: 1 }]).await.expect("installed");
        let lease = nodes[1].lease("reader").acquire().await.expect("free");
        let token = lease.token();
        let append = |key| nodes[2].append(read(1)).require_lease("reader", token).key(key);
        assert_eq!(outcome(append("march").await), Ok(2));
        lease.release().await;
        let _next = nodes[0].lease("reader").acquire().await.expect("released");
        assert_eq!(outcome(append("april").await), Err(FaultCode::LeaseLost));
        assert_eq!(outcome(append("march").await), Ok(2));
    });
}

#[test]
fn an_empty_key_is_refused() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let node = &cluster.start_all(meters).await[0];
        let install = |key| node.append([Installed { meter: 1 }]).key(key);
        assert_eq!(outcome(install("").await), Err(FaultCode::InvalidMessage));
        assert_eq!(outcome(install("a").await), Ok(1));
        let refusal = catga_tests::fault(node.send(Remove(1)).key("").await);
        assert_eq!(refusal.code(), FaultCode::InvalidMessage);
    });
}
