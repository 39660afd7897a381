//! A release adds a tag, while a former one still records the event without it.

use std::sync::Arc;

use catga::prelude::*;
use catga::{Builder, Tag};
use catga_tests::TestCluster;
use tokio::sync::Semaphore;

macro_rules! release {
    ($name:ident $(, $tag:ident)?) => {
        mod $name {
            use super::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "guest.banned", stream = Guest, key = guest $(, tag = $tag)?)]
            pub(super) struct Banned {
                pub(super) guest: u32,
            }

            #[derive(Clone, Default)]
            pub(super) struct Guest;

            #[aggregate(name = "guest")]
            impl Guest {
                fn banned(&mut self, _event: &Banned) {}
            }

            pub(super) fn node() -> Builder {
                Catga::builder().aggregate::<Guest>()
            }
        }
    };
}

release!(old);
release!(new, guest);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.ban", reply = bool)]
struct BanOnce(u32);

#[derive(Default, Serialize, Deserialize)]
struct Bans(Vec<u32>);

#[projection(name = "bans", version = 1)]
impl Bans {
    fn banned(&mut self, event: &new::Banned) {
        self.0.push(event.guest);
    }
}

/// Its handler adds a permit to the first semaphore once it has decided, and goes on when the second closes.
struct Door(View<Bans>, Arc<Semaphore>, Arc<Semaphore>);

#[service]
impl Door {
    async fn ban(&self, cmd: BanOnce, tx: &mut Tx) -> Answer<bool> {
        let is_first = self.0.read(|bans| !bans.0.contains(&cmd.0))?;
        tx.require(Tag::new("guest", &cmd.0));
        self.1.add_permits(1);
        self.2.acquire().await.expect_err("closed");
        if is_first {
            tx.append(new::Banned { guest: cmd.0 });
        }
        Ok(is_first)
    }
}

/// True if the guard of the newer node has missed the event of the older one. Node 0 leads.
async fn ban_on_both(cluster: &TestCluster, newer: usize) -> bool {
    let [decided, pause] = [0; 2].map(|it| Arc::new(Semaphore::new(it)));
    let own = (decided.clone(), pause.clone());
    let mut builders = [new::node().service(|it| Door(it.projection(), own.0, own.1)), old::node()];
    builders.swap(0, newer);
    let [first, second] = builders;
    let nodes = [cluster.start(0, first).await, cluster.start(1, second).await];
    let (newer, older) = (&nodes[newer], &nodes[1 - newer]);
    older.publish(old::Banned { guest: 9 }).await.expect("published");
    let (is_first, ()) = tokio::join!(newer.send(BanOnce(1)).into_future(), async {
        decided.acquire().await.expect("open").forget();
        older.publish(old::Banned { guest: 1 }).await.expect("published");
        pause.close();
    });
    is_first.expect("answered")
}

#[test]
fn newer_leader_adds_its_tags_to_the_event_of_an_older_node() {
    catga_testkit::run(5, async |host| {
        assert!(!ban_on_both(&TestCluster::in_memory(&host), 0).await);
    });
}

#[test]
fn guard_beside_an_older_leader_sees_the_events_without_its_tag() {
    catga_testkit::run(6, async |host| {
        assert!(!ban_on_both(&TestCluster::on_server(&host, 6, 2), 1).await);
    });
}

#[test]
fn read_by_tag_has_the_events_from_before_the_tag() {
    catga_testkit::run(7, async |host| {
        let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
        let node = start(old::node()).await.expect("it starts");
        for guest in [1, 2] {
            node.publish(old::Banned { guest }).await.expect("published");
        }
        node.shutdown().await;

        let node = start(new::node()).await.expect("it starts");
        node.publish(new::Banned { guest: 1 }).await.expect("published");
        let page = node.events().tag(Tag::new("guest", &1)).page(9).await.expect("read");
        let streams = Vec::from_iter(page.events.iter().map(|event| event.meta.stream.as_str()));
        assert_eq!(streams, ["guest/1"; 2]);
    });
}
