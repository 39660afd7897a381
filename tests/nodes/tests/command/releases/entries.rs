//! Each way to store an event or an answer brings its entry into the journal's catalog, in the same effect.

use catga_tests::TestCluster;
use catga_tests::office::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "copy.made", stream = Copies, key = book)]
struct Copied {
    book: String,
}

struct Copies;

impl catga::Stream for Copies {
    const CATEGORY: &'static str = "copies";
}

struct Copying;

#[service]
impl Copying {
    #[subscriber(name = "copying", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Copied { book: event.book.clone() });
        Ok(())
    }
}

/// The kind and the name of each entry, sorted.
async fn entries(node: &Node) -> Vec<String> {
    let stored = node.stored_catalog().await.expect("read").entries;
    let mut entries =
        Vec::from_iter(stored.iter().map(|entry| format!("{:?} {}", entry.kind, entry.name)));
    entries.sort();
    entries
}

#[test]
fn a_rejected_command_has_an_entry_only_for_its_rejection() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| ok(""))).await;
        app.partner.set_transaction(|tx| {
            tx.append(noted("a", "one"));
            REFUSED
        });
        assert_eq!(app.node().send(Transact {}).await, REFUSED);
        assert_eq!(entries(app.node()).await, ["Rejection transact"]);

        let before = app.node().position().offset;
        app.node().send(note("two")).await.expect("noted");
        assert_eq!(app.node().position().offset, before.next());
        assert_eq!(entries(app.node()).await, ["Event noted", "Rejection transact", "Reply note"]);
    });
}

#[test]
fn the_answers_of_a_saga_and_of_its_steps_have_entries() {
    run(1, async |host| {
        let app =
            TestApp::start(&host, function!(|saga, _, _| saga.send(tell("hello")).await)).await;
        app.node().send(Flow { number: 0 }).await.expect("answered");
        assert_eq!(entries(app.node()).await, ["Reply flow", "Reply tell"]);
    });
}

#[test]
fn the_events_of_followers_and_subscribers_have_entries() {
    for is_balanced in [false, true] {
        run(1, async |host| {
            let cluster = TestCluster::on_raft(&host, 1, 3);
            let builder = |_| {
                let builder = Catga::builder().service(|_| Copying);
                if is_balanced { builder.balanced() } else { builder }
            };
            let nodes = cluster.start_all(builder).await;
            let follower = &nodes[(catga_tests::leader(&nodes) + 1) % 3];
            follower.append([noted("a", "one")]).await.expect("appended");
            assert!(entries(follower).await.contains(&"Event noted".to_owned()));

            let has_both = async || entries(follower).await == ["Event copy.made", "Event noted"];
            catga_testkit::Wait::secs(30).until_async("the copy has its entry", has_both).await;
        });
    }
}
