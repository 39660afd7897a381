//! The metadata of a command stays with its events: caller, tenant, cause and trace.

use std::path::Path;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, DataDir, EventMeta, OnDisk, TraceContext};
use catga_tests::TestCluster;
use catga_tests::shop::{Shelf, StockAdded};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.write")]
struct Write {
    note: String,
}

/// What a reader learns of the call that wrote a note.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Origin {
    note: String,
    principal: Option<String>,
    tenant: Option<String>,
    correlation: Option<String>,
    causation: Option<String>,
    trace: Option<String>,
}

impl Origin {
    fn new(note: &str, meta: &EventMeta) -> Self {
        Self {
            note: note.to_owned(),
            principal: meta.principal.as_deref().map(str::to_owned),
            tenant: meta.tenant.as_deref().map(str::to_owned),
            correlation: meta.correlation.as_deref().map(str::to_owned),
            causation: meta.causation.map(|id| id.to_string()),
            trace: meta.trace.map(TraceContext::to_traceparent),
        }
    }
}

/// Has no checkpoints, so each start reads the whole history.
#[derive(Default)]
struct Origins(Vec<Origin>);

#[projection(name = "origins", version = 1, checkpoint = false)]
impl Origins {
    fn added(&mut self, event: &StockAdded, meta: &EventMeta) {
        self.0.push(Origin::new(&event.shelf, meta));
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "note.origins", reply = Vec<Origin>)]
struct GetOrigins;

struct Notes {
    origins: View<Origins>,
}

#[service]
impl Notes {
    async fn write(&self, cmd: Write, tx: &mut Tx) -> Answer<()> {
        tx.append(StockAdded { shelf: cmd.note, amount: 1 });
        Ok(())
    }

    async fn origins(&self, _: GetOrigins) -> Answer<Vec<Origin>> {
        Ok(self.origins.read(|origins| origins.0.clone())?)
    }
}

fn notes() -> Builder {
    let builder = Catga::builder().separate_tenants().shared_by_tenants::<Shelf>();
    builder.service(|n| Notes { origins: n.projection() })
}

/// Writes a checkpoint after each few entries, so that the history is read from its files.
async fn start(dir: &Path) -> Node {
    let data = DataDir::new(dir)
        .checkpoint_bytes(512)
        .checkpoint_interval(Duration::ZERO)
        .log_kept_bytes(0);
    notes().data_dir(data).start().await.expect("it starts")
}

/// Writes a note as a caller with all metadata, and returns the origin that it should have.
async fn write(node: &Node, note: &str) -> Origin {
    let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let cause = node.send(Write { note: format!("cause of {note}") }).reported().await;
    let cause = cause.report.expect("it is recorded").message_id;
    let mut context = catga::Context::default();
    context.principal = Some("ann".into());
    context.tenant = Some("shop".into());
    context.correlation = Some("c-1".into());
    context.causation = Some(cause);
    context.trace = TraceContext::parse(trace);
    node.send(Write { note: note.to_owned() }).context(context).await.expect("it is written");
    Origin {
        note: note.to_owned(),
        principal: Some("ann".to_owned()),
        tenant: Some("shop".to_owned()),
        correlation: Some("c-1".to_owned()),
        causation: Some(cause.to_string()),
        trace: Some(trace.to_owned()),
    }
}

async fn origin(node: &Node, note: &str) -> Origin {
    let origins = node.ask(GetOrigins).await.expect("they are read");
    origins.into_iter().find(|origin| origin.note == note).expect("the note is there")
}

#[tokio::test]
async fn metadata_of_a_command_stays_in_the_history() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut written = Vec::new();
    for start_number in 0..3 {
        let node = start(dir.path()).await;
        for origin_before in &written {
            let Origin { note, .. } = origin_before;
            assert_eq!(&origin(&node, note).await, origin_before);
        }
        for number in 0..5 {
            let expected = write(&node, &format!("{start_number}-{number}")).await;
            assert_eq!(origin(&node, &expected.note).await, expected);
            written.push(expected);
        }
        node.shutdown().await;
    }
}

#[test]
fn the_first_command_of_a_new_cluster_keeps_its_metadata() {
    for is_on_server in [false, true] {
        catga_testkit::run(1, async |test| {
            let cluster = match is_on_server {
                true => TestCluster::on_server(&test, 1, 3),
                false => TestCluster::on_raft(&test, 1, 3),
            };
            let first_command = async |number: usize| {
                let node = cluster.start(number, notes()).await;
                let expected = write(&node, &number.to_string()).await;
                assert_eq!(origin(&node, &expected.note).await, expected);
                node
            };
            futures_util::future::join_all((0..3).map(first_command)).await;
        });
    }
}
