//! The binary `catga` rescues a node whose store has lost entries, and restores its backup into NATS.

use std::error::Error;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use catga::host::{Host, TokioHost};
use catga::prelude::*;
use catga::status::NodeName;
use catga::{Builder, Nats, Servers};
use catga_tape::simulated::Server;
use serde_json::Value;

use crate::visits::{CountVisit, Counter};

const PATIENCE: Duration = Duration::from_secs(60);

fn builder(name: &str) -> Builder {
    Catga::builder().name(name).service(|_| Counter)
}

async fn visit(node: &Node, key: &str) -> u64 {
    let counted = node.send(CountVisit { page: "home".into() }).key(key).deadline(PATIENCE);
    counted.await.expect("a visit is counted")
}

fn catga(arguments: &str, dir: &Path, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    command.env_clear().envs(variables.iter().copied()).current_dir(dir);
    command.args(arguments.split(' ')).output().expect("it runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_rescues_lost_entries_and_restores_them_into_nats() -> Result<(), Box<dyn Error>>
{
    let (dir, host): (_, Arc<dyn Host>) = (tempfile::tempdir()?, Arc::new(TokioHost::current()));
    let server = Server::new(host.clone(), 1);
    let on_server = |name: &str| {
        let (store, courier) = server.connect(&host, NodeName::new(name));
        builder(name).servers(Servers::connected(store, courier))
    };
    let node = on_server("node1").data_dir(dir.path().join("stopped")).start().await?;
    visit(&node, "kept").await;
    let kept = server.edit(|records| records.len());
    visit(&node, "lost").await;

    // The store loses the last visit, and another node writes in its place.
    server.isolate(&node.name());
    server.lose_tail(server.edit(|records| records.len()) - kept);
    let other = on_server("node2").start().await?;
    assert_eq!(visit(&other, "other").await, 2);
    server.heal();
    let failed = tokio::time::timeout(PATIENCE, node.failed()).await?;
    assert!(failed.message().contains("has lost records that this node has read"), "{failed}");
    node.shutdown().await;
    other.shutdown().await;

    let printed = catga("lost-entries stopped", dir.path(), &[]);
    let lost: Value =
        serde_json::from_slice(&printed.stdout).map_err(|_| format!("{printed:?}"))?;
    assert_eq!((&lost["key"], &lost["answer"]), (&"lost".into(), &2.into()));
    assert_eq!(lost["events"][0]["stream"], "visits/home");
    let wrong = catga("lost-entries .", dir.path(), &[]);
    assert!(String::from_utf8(wrong.stderr)?.contains("is not the data directory of a node"));
    let dumped = catga("dump stopped", dir.path(), &[]);
    assert!(dumped.status.success(), "{dumped:?}");

    let nats = catga_servers::Nats::start("")?;
    let variables = [("Nats__Url", &*nats.url()), ("Catga__App", "visits")];
    for arguments in [
        "backup --stopped stopped --into backups",
        "verify backups",
        "restore backups --to nats --into restored --name node1",
    ] {
        let output = catga(arguments, dir.path(), &variables);
        assert!(output.status.success(), "{arguments}: {output:?}");
    }
    let on_nats = |name: &str| builder(name).nats(Nats::new(nats.url()).app("visits"));
    let restored = on_nats("node1").data_dir(dir.path().join("restored")).start().await?;
    let new = on_nats("node2").data_dir(dir.path().join("new")).start().await?;
    assert_eq!(visit(&new, "lost").await, 2, "the first answer");
    assert_eq!(visit(&new, "other").await, 3);
    new.shutdown().await;
    restored.shutdown().await;
    Ok(())
}
