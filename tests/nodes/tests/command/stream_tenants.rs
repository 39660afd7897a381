//! Each way to use a stream checks its tenant. `tenants/streams.rs` has the reads and the streams without a tenant.

use std::path::Path;
use std::time::Duration;

use catga::history::{At, StateError};
use catga::prelude::*;
use catga::{Builder, DataDir, FaultCode, NodeHandle, Unique};
use catga_testkit::run;
use catga_tests::{TestCluster, copy_dir};
use futures_util::future::join_all;

const NAMES: Unique = Unique::new("name");

#[derive(Event, Serialize, Deserialize)]
#[event(name = "folder.filed", stream = Folder, key = folder)]
struct Filed {
    folder: u32,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Folder {}

#[aggregate(name = "folder", ended = "0s", snapshots)]
impl Folder {
    fn filed(&mut self, _event: &Filed) {}
}

const FILED: Filed = Filed { folder: 1 };

/// The ways in which a command uses folder 1.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Way {
    Load,
    Emit,
    Create,
    Append,
    Publish,
    DirectAppend,
    BeginAgain,
    Send,
    Claim,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "folder.use")]
struct Use(Way);

/// The same for the ways that a `Tx` does not have.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "folder.use-directly")]
struct UseDirectly(Way);

/// A saga that has this step, or else waits for an event. Replies whether it was denied.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "folder.review", reply = bool)]
struct Review(Option<Way>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Source {
    State,
    Stream,
    Journal,
    AllTenants,
}

/// Replies with the number of events that it sees.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "folder.count", reply = usize)]
struct Count(Source);

struct Office(NodeHandle);

#[service]
impl Office {
    async fn use_folder(&self, Use(way): Use, tx: &mut Tx) -> Answer<()> {
        match way {
            Way::Load => _ = tx.load::<Folder>(&1).await?,
            Way::Emit => _ = tx.open::<Folder>(&1).await?.emit(FILED)?,
            Way::Create => _ = tx.create(FILED)?,
            Way::Append => tx.append(FILED),
            Way::Publish | Way::DirectAppend => unreachable!("a `Tx` cannot do that"),
            Way::BeginAgain => tx.load::<Folder>(&1).await?.expect("begun").begin_again(FILED),
            Way::Send => _ = tx.send(Use(Way::Append)),
            Way::Claim => NAMES.claim(tx, "archive", &1, ()).await.expect("its own"),
        }
        Ok(())
    }

    async fn use_directly(&self, UseDirectly(way): UseDirectly) -> Answer<()> {
        let node = self.0.get()?;
        match way {
            Way::Publish => node.publish(FILED).await?,
            _ => _ = node.append([FILED]).await?,
        }
        Ok(())
    }

    async fn review(&self, Review(way): Review, saga: &Saga) -> Answer<bool> {
        Ok(is_denied(match way {
            Some(way) => saga.send(Use(way)).await,
            None => saga.next::<Filed>(&1).await.map(drop).map_err(Failure::Fault),
        }))
    }

    async fn count(&self, Count(source): Count) -> Answer<usize> {
        let node = self.0.get()?;
        let events = match source {
            Source::Stream => node.events().stream::<Folder>(&1),
            Source::Journal => node.events(),
            Source::AllTenants => node.events().all_tenants(),
            Source::State => {
                return match node.state::<Folder>(&1).at(At::Latest).await {
                    Err(StateError::Fault(fault)) => Err(fault.into()),
                    state => Ok(state.expect("begun").version as usize),
                };
            }
        };
        Ok(events.page(100).await?.events.iter().filter(|it| it.meta.tenant.is_some()).count())
    }

    #[subscriber(name = "copies", each = "cluster", from = "start")]
    async fn copy(&self, event: &Filed, tx: &mut Tx) -> Result<(), Fault> {
        if event.folder == 2 {
            tx.append(FILED);
        }
        Ok(())
    }
}

fn office() -> Builder {
    Catga::builder().separate_tenants().index(NAMES).service(|n| Office(n.node_handle()))
}

/// A node in which `north` has begun the folder.
async fn begun(builder: Builder) -> Node {
    let node = builder.start().await.expect("it starts");
    node.send(Use(Way::Create)).tenant("north").await.expect("begun");
    node
}

async fn use_as(node: &Node, way: Way, tenant: Option<&str>) -> Answer<()> {
    let mut context = catga::Context::default();
    context.tenant = tenant.map(Into::into);
    match way {
        Way::Publish | Way::DirectAppend => node.send(UseDirectly(way)).context(context).await,
        _ => node.send(Use(way)).context(context).await,
    }
}

fn is_denied<T>(answer: Answer<T>) -> bool {
    answer.is_err_and(|it| it.into_fault().code() == FaultCode::Denied)
}

const WRITES: [Way; 4] = [Way::Emit, Way::Append, Way::Publish, Way::DirectAppend];

#[tokio::test]
async fn each_way_to_a_stream_is_only_for_its_tenant_unless_the_aggregate_is_shared() {
    for way in WRITES.into_iter().chain([Way::Load, Way::Create, Way::BeginAgain]) {
        for (builder, is_own) in [(office(), true), (office().shared_by_tenants::<Folder>(), false)]
        {
            let node = begun(builder).await;
            assert!(!is_denied(use_as(&node, way, Some("north")).await), "{way:?}");
            assert_eq!(is_denied(use_as(&node, way, Some("south")).await), is_own, "{way:?}");
            assert_eq!(is_denied(use_as(&node, way, None).await), is_own, "{way:?}");
        }
    }
}

#[tokio::test]
async fn no_way_begins_a_stream_without_a_tenant() {
    let node = office().start().await.expect("it starts");
    for way in WRITES.into_iter().chain([Way::Create]) {
        assert!(is_denied(use_as(&node, way, None).await), "{way:?}");
    }
}

#[tokio::test]
async fn a_query_reads_only_the_history_of_its_tenant() {
    let node = begun(office()).await;
    node.send(Use(Way::Claim)).tenant("north").await.expect("claimed");
    let count = async |source, tenant| node.ask(Count(source)).tenant(tenant).await;
    for source in [Source::State, Source::Stream] {
        assert_eq!(count(source, "north").await, Ok(1));
        assert!(is_denied(count(source, "south").await), "{source:?}");
    }
    assert_eq!(count(Source::Journal, "north").await, Ok(2));
    assert_eq!(count(Source::Journal, "south").await, Ok(0));
    assert_eq!(count(Source::AllTenants, "south").await, Ok(2));
}

#[test]
fn the_steps_and_waits_of_a_saga_have_its_tenant() {
    run(1, async |host| {
        let node = begun(office().host(host)).await;
        for (tenant, expected) in [("north", false), ("south", true)] {
            assert_eq!(node.send(Review(Some(Way::Load))).tenant(tenant).await, Ok(expected));
            let wait = || node.send(Review(None)).tenant(tenant).key(tenant);
            wait().await.expect_err("it still waits");
            node.append([FILED]).tenant("north").await.expect("recorded");
            assert_eq!(wait().await, Ok(expected));
        }
    });
}

#[test]
fn a_send_and_a_subscriber_have_the_tenant_of_their_cause() {
    for (tenant, events) in [("north", 3), ("south", 1)] {
        run(1, async |host| {
            let node = begun(office().host(host)).await;
            node.send(Use(Way::Send)).tenant(tenant).await.expect("sent");
            node.append([Filed { folder: 2 }]).tenant(tenant).await.expect("new");
            node.host().sleep(Duration::from_secs(10)).await;
            assert_eq!(node.ask(Count(Source::State)).tenant("north").await, Ok(events));
        });
    }
}

#[test]
fn of_tenants_that_begin_a_stream_at_once_one_gets_it() {
    for (way, is_balanced) in WRITES.into_iter().flat_map(|way| [(way, false), (way, true)]) {
        run(1, async |host| {
            let cluster = TestCluster::on_raft(&host, 1, 3);
            let builder = || if is_balanced { office().balanced() } else { office() };
            let nodes = cluster.start_all(|_| builder()).await;
            let call = |i: usize| use_as(&nodes[i % 3], way, Some(["north", "south"][i % 2]));
            let answers = join_all((0..12).map(call)).await;
            let owner = usize::from(answers[0].is_err());
            for (i, answer) in answers.iter().enumerate() {
                let is_right =
                    if i % 2 == owner { answer.is_ok() } else { is_denied(answer.clone()) };
                assert!(is_right, "{way:?}: {answers:?}");
            }
        });
    }
}

/// In `tests/golden/stream-tenants`, a call without a tenant has begun the folder of `north` again.
#[tokio::test]
async fn a_stream_keeps_its_tenant_when_its_first_events_are_forgotten() {
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/stream-tenants"), dir.path());
    let data = DataDir::new(dir.path()).segment_bytes(4096);
    let node = office().name("golden").data_dir(data).start().await.expect("it starts");
    assert_eq!(node.send(Use(Way::Load)).tenant("north").await, Ok(()));
    assert!(is_denied(node.send(Use(Way::Load)).tenant("south").await));
    assert!(is_denied(node.send(Use(Way::Load)).await));
    node.shutdown().await;
}
