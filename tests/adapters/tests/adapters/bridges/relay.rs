//! The scenario of all real brokers: one node publishes its events, and others take them as commands.

use catga::bridges::{Destination, Inbox, Outbox, Source};
use catga::prelude::*;
use futures_util::future::join_all;

use crate::bridges::ledger::*;

/// The brokers of the tests reject a message of this size.
pub(crate) const TOO_LARGE: usize = 100_000;

const ACCOUNTS: u64 = 8;

/// The events before, during and after the outage.
const PHASES: [u64; 3] = [160, 180, 200];

/// Nodes around a broker that is killed while messages are on their way.
pub(crate) struct Relay {
    publisher: Node,
    /// Each with whether its source keeps the order.
    takers: Vec<(Node, bool)>,
}

impl Relay {
    /// Returns while the first events are on their way.
    pub(crate) async fn start(destination: impl Destination, sources: Vec<(Source, bool)>) -> Self {
        let outbox = Outbox::new(OUT, destination).map(|event: &Booked, message| {
            message.set_json(event)?;
            if event.note == "poison" {
                message.body = (&b"\xff is no JSON"[..]).into();
            }
            Ok(())
        });
        let publisher = ledger().publish(outbox).start().await.expect("it starts");
        let mut takers = Vec::new();
        for (source, is_ordered) in sources {
            let inbox = Inbox::new(IN, source).map(|message| Ok(Some(message.json::<Book>()?)));
            takers.push((ledger().take(inbox).start().await.expect("it starts"), is_ordered));
        }
        let relay = Self { publisher, takers };
        relay.book(1, PHASES[0]).await;
        wait_until_counted(&relay.takers[0].0, 1).await;
        relay
    }

    /// Called while the broker is dead.
    pub(crate) async fn during_outage(&self) {
        self.book(PHASES[0] + 1, PHASES[1]).await;
        for node in self.nodes() {
            wait_until(node, "the outage shows", async || is_degraded_by(node, "cannot continue"))
                .await;
            assert!(!is_degraded_by(node, "secret"), "{:?}", node.health());
        }
    }

    /// Called once the broker runs again.
    pub(crate) async fn finish(self) {
        for (account, note) in [("large", "x".repeat(TOO_LARGE)), ("0", "poison".to_owned())] {
            self.publisher.send(Book { note, ..book(account, 999) }).await.expect("booked");
        }
        self.book(PHASES[1] + 1, PHASES[2]).await;
        let letters = wait_until_letters(&self.publisher, OUT, 1).await;
        assert_eq!(
            letters[0].stream.as_ref().map(|it| it.as_str()),
            Some("account/large"),
            "{letters:?}"
        );
        let mut booked = numbers(&self.publisher).await;
        booked.retain(|number| *number != 999);
        for (node, is_ordered) in &self.takers {
            let letters = wait_until_letters(node, IN, 1).await;
            assert!(letters[0].error.contains("cannot read it as `ledger.book`"), "{letters:?}");
            let counted = wait_until_counted(node, booked.len()).await;
            assert_eq!(by_account(&counted, *is_ordered), by_account(&booked, *is_ordered));
            wait_until(node, "the outage is over", async || {
                !is_degraded_by(node, "cannot continue")
            })
            .await;
        }
        for node in self.nodes() {
            assert!(node.shutdown().await);
        }
    }

    async fn book(&self, first: u64, last: u64) {
        let send =
            |number: u64| self.publisher.send(book(&(number % ACCOUNTS).to_string(), number));
        assert!(join_all((first..=last).map(send)).await.iter().all(Result::is_ok));
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.takers.iter().map(|(node, _)| node).chain([&self.publisher])
    }
}

fn by_account(numbers: &[u64], keeps_order: bool) -> Vec<u64> {
    let mut numbers = numbers.to_vec();
    numbers.sort_by_key(|number| (number % ACCOUNTS, if keeps_order { 0 } else { *number }));
    numbers
}

/// Checks that a node with an outbox to `destination` starts, and that its health has `expected` and no password.
pub(crate) async fn expect_outage(destination: impl Destination, expected: &str) {
    let node = ledger().publish(Outbox::new(OUT, destination).event::<Booked>());
    let node = node.start().await.expect("it starts");
    node.send(book("a", 1)).await.expect("booked");
    wait_until(&node, "the outage shows", async || is_degraded_by(&node, "outbox `out`")).await;
    let health = node.health().degraded.concat();
    assert!(health.contains(expected) && !health.contains("secret"), "{health}");
    assert_eq!(status(&node, OUT).dead_letters, 0);
    node.shutdown().await;
}
