//! The secret and the salt of `saga.id`. `tests/golden/saga-id-salt` is a journal that has recorded the salt 7, and has
//! the open saga `k`.

use std::collections::BTreeSet;
use std::path::Path;

use catga::backend::Backend;
use catga::status::NodeName;
use catga::{Builder, DataDir};
use catga_engine::{Directive, Effect};
use catga_testkit::VirtualHost;
use catga_tests::office::*;
use catga_tests::{TestCluster, copy_dir};

/// The id of the saga `k` without a salt.
const UNSALTED: &str = "409382f1-0270-8ed9-9de6-a4db9e9ab2f0";

/// The same with the salt 7.
const SALTED: &str = "f5ef9eed-a730-8c17-9804-6dfae98e8071";

/// Replies with an id. Number 1 waits for a note first.
const ID: Function = function!(|saga, _, number| {
    if number == 1 {
        saga.next::<Noted>("go").await?;
    }
    ok(&saga.id::<Uuid>("fee").to_string())
});

fn office() -> Builder {
    let partner = Partner::new(&VirtualHost::new(1));
    Catga::builder().service(|_| Office { partner, function: ID })
}

async fn id(node: &Node, key: &str, number: u64) -> String {
    node.send(Flow { number }).key(key).await.expect("an id")
}

async fn begin_waiting(node: &Node) {
    let answer = node.send(Flow { number: 1 }).key("k").deadline(SECOND).await;
    assert_eq!(code(&answer), Some(FaultCode::SagaRunning));
}

#[test]
fn two_journals_share_no_id_of_called_scheduled_child_or_continued_sagas() {
    let function = function!(|saga, _, number| {
        saga.send(tell(&saga.id::<Uuid>("fee").to_string())).await?;
        match number {
            0 => saga.send(Flow { number: 1 }).await,
            1 => saga.again(Flow { number: 2 }).await,
            _ => ok(""),
        }
    });
    let ids = [1, 2].map(|seed| {
        run(seed, async |host| {
            let hourly = |node: Builder| node.schedule("fee", "@hourly", || Flow { number: 0 });
            let app = TestApp::start_with(&host, function, hourly).await;
            app.answer().await.expect("it ends");
            app.pass(90 * MINUTE).await;
            app.partner.calls()
        })
    });
    assert_eq!(BTreeSet::from_iter(ids.concat()).len(), 12);
}

#[tokio::test]
async fn a_journal_in_memory_uses_no_secret_since_it_is_new_at_each_start() {
    let node = office().start().await.expect("it starts");
    assert_eq!(id(&node, "k", 0).await, UNSALTED);
}

#[test]
fn each_node_of_a_new_cluster_uses_the_secret() {
    for (number, is_raft) in [(0, true), (1, true), (2, true), (0, false), (1, false)] {
        run(1, async |host| {
            let cluster = match is_raft {
                true => TestCluster::on_raft(&host, 1, 3),
                false => TestCluster::on_server(&host, 1, 3),
            };
            let nodes = cluster.start_all(|_| office()).await;
            assert_ne!(id(&nodes[number], "k", 0).await, UNSALTED);
        });
    }
}

#[test]
fn a_saga_that_begins_again_after_a_restore_has_its_former_id() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, ID).await;
        app.dir = Some("/data");
        app.restart().await;
        app.node().backup("/backups").await.expect("a backup");
        let before = app.answer().await;
        assert_ne!(before, ok(UNSALTED));
        app.restore().await;
        app.node().resume_restored().await.expect("resumed");
        assert_eq!(app.answer().await, before);
    });
}

/// A first start that ends before it has raised the engine version leaves a journal with only a session.
#[test]
fn a_journal_with_only_a_session_still_gets_a_secret() {
    run(1, async |host| {
        let opened = DataDir::new("/data").open(host.clone(), NodeName::new("node1")).await;
        let journal = opened.expect("a new directory").journal;
        let directive = Some(Directive::OpenSession { node: "node1".to_owned(), nonce: 0 });
        journal.commit(Effect { directive, ..Effect::default() }).await.expect("a session");
        journal.shutdown().await;
        host.power_cut().await;

        let builder = office().name("node1").host(host.clone()).data_dir("/data");
        let node = builder.start().await.expect("it starts");
        assert_ne!(id(&node, "k", 0).await, UNSALTED);
    });
}

#[test]
fn the_setting_changes_the_ids_of_new_sagas_and_not_of_open_ones() {
    for (is_open, expected) in [(false, SALTED), (true, UNSALTED)] {
        run(1, async |host| {
            let mut app = TestApp::start_with(&host, ID, |node| node.saga_id_salt(0)).await;
            if is_open {
                begin_waiting(app.node()).await;
            }
            app.configure = |node| {
                let loader = Config::loader().text("journal.saga_id_salt = 7");
                node.config(&loader.variables([("", ""); 0]).load().expect("valid"))
            };
            app.restart().await;
            app.publish("go", "").await;
            assert_eq!(id(app.node(), "k", is_open.into()).await, expected);
        });
    }
}

#[test]
fn an_open_saga_keeps_the_ids_from_the_secret() {
    let function = function!(|saga, _, _| {
        let fee = saga.id::<Uuid>("fee").to_string();
        saga.send(tell(&fee)).await?;
        saga.next::<Noted>("go").await?;
        ok(&fee)
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        begin_waiting(app.node()).await;
        app.configure = |node| node.saga_id_salt(7);
        app.restart().await;
        app.publish("go", "").await;
        let fee = id(app.node(), "k", 1).await;
        assert_eq!(app.partner.calls(), [fee]);
    });
}

#[tokio::test]
async fn stored_sagas_keep_their_salt_and_new_ones_use_the_secret() {
    for (name, salt, open_id) in [("engine-5/data", 0, None), ("saga-id-salt", 7, Some(SALTED))] {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(name), dir.path());
        let data = DataDir::new(dir.path()).segment_bytes(4096);
        let node = office().name("golden").data_dir(data).start().await.expect("it starts");
        if let Some(open_id) = open_id {
            node.publish(noted("go", "")).await.expect("published");
            assert_eq!(id(&node, "k", 1).await, open_id);
        }
        // Whoever knows the salt could compute the id in this way.
        let guesser = office().saga_id_salt(salt).start().await.expect("it starts");
        assert_ne!(id(&node, "new", 0).await, id(&guesser, "new", 0).await);
        node.shutdown().await;
    }
}
