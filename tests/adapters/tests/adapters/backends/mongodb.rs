//! Whole nodes with their journal in MongoDB.

use catga::prelude::*;
use catga::tools::{Which, restore, restore_to};
use catga::{Mongo, Nats};
use catga_servers::MongoSet;
use catga_tests::shop::{Runs, add, sum, worker};

use crate::backends::real_servers::{from_variables, run_program};
use crate::backends::starts::refusal;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_runs_over_mongodb_and_a_journal_moves_into_it_and_out_of_it() {
    let nats = catga_servers::Nats::start("").expect("a server");
    let set = MongoSet::start(1).expect("a replica set");
    let with_url = |url: &str| Nats::new(nats.url()).journal(Mongo::new(url)).app("first");
    let guarantees = run_program(|_| with_url(&set.url()).into()).await;
    assert_eq!(guarantees, ("mongodb", "power-loss".to_owned()));
    let error = refusal("api", with_url(&format!("{}&w=1", set.url()))).await;
    assert!(error.contains("set `w=majority`"), "{error}");

    let variables = |app, journal_in| {
        let nats = from_variables(&[
            ("Nats__Url", &nats.url()),
            ("Mongo__Connection", &set.url()),
            ("Journal__In", journal_in),
            ("Catga__App", app),
        ]);
        nats.expect("valid variables")
    };
    let error = refusal("api", variables("first", "")).await;
    assert!(error.contains("has a journal in the namespace catga_first.* of MongoDB"), "{error}");

    let (dir, runs) = (tempfile::tempdir().expect("a directory"), Runs::default());
    let path = |name: &str| dir.path().join(name);
    let on_disk = |data: &str| worker("node1", &runs).data_dir(path(data));
    // Each node has all earlier commands with their keys, and adds one.
    let add_and_back_up = async |node: Node, before: u64, backups: &str| {
        assert_eq!(node.send(add("a")).key("first").await, Ok(0));
        assert_eq!(node.send(add("a")).await, Ok(before));
        assert_eq!(sum(&node).await, before + 1);
        node.backup(path(backups)).await.expect("a backup");
        node.shutdown().await;
    };
    add_and_back_up(on_disk("alone").start().await.expect("it starts"), 1, "in").await;

    let mongo = variables("moved", "MongoDB");
    let restored =
        restore_to(mongo.clone().into(), path("in"), Which::Latest, path("mongo"), "node1");
    restored.await.expect("restored");
    let node = on_disk("mongo").nats(mongo).start().await.expect("it starts");
    assert_eq!(node.cluster().status().guarantees.log, "mongodb");
    add_and_back_up(node, 2, "out").await;

    restore(path("out"), Which::Latest, path("again"), "node1").await.expect("restored");
    add_and_back_up(on_disk("again").start().await.expect("it starts"), 3, "last").await;
}
