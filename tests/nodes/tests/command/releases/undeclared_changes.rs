//! A release renames a field or adds a tag, and raises no version.

use std::collections::HashMap;
use std::sync::Arc;

use catga::prelude::*;
use catga::{Builder, Personal, RootKeys, Tag};
use catga_tests::TestCluster;
use tokio::sync::Semaphore;

macro_rules! release {
    ($name:ident, $(#[$attribute:meta])? $field:ident $(, $tag:ident)?) => {
        mod $name {
            use super::*;

            #[derive(Clone, Command, Serialize, Deserialize)]
            #[command(name = "guest.note", reply = Note)]
            pub(super) struct Note {
                $(#[$attribute])?
                $field: Option<String>,
                rooms: HashMap<String, u8>,
            }

            pub(super) fn note() -> Note {
                Note { $field: Some("nuts".into()), rooms: (0..9).map(|it| (it.to_string(), it)).collect() }
            }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "guest.confide", reply = Personal<Note>)]
            pub(super) struct Confide;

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

            struct Guests;

            #[service]
            impl Guests {
                async fn note(&self, _cmd: Note, _tx: &mut Tx) -> Answer<Note> {
                    Ok(note())
                }

                async fn confide(&self, _cmd: Confide, tx: &mut Tx) -> Answer<Personal<Note>> {
                    Ok(tx.person("ann").await?.encrypt(&note())?)
                }
            }

            pub(super) fn node() -> Builder {
                Catga::builder().aggregate::<Guest>().service(|_| Guests)
            }
        }
    };
}

release!(old, allergy);
release!(new, allergies, guest);
release!(
    aliased,
    #[serde(alias = "allergy")]
    allergies
);

fn findings(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|it| it.code).collect()
}

#[test]
fn field_that_a_peer_has_renamed_is_a_finding() {
    // Zero is a host that knows no build.
    for build in [0, 7] {
        catga_testkit::run(1, async |host| {
            let cluster = TestCluster::on_server(&host, 1, 3);
            (0..3).for_each(|it| cluster.host(it).set_build_id(build));
            let handler = cluster.start(0, old::node()).await;
            let same = cluster.start(1, Catga::builder().remote::<old::Note>()).await;
            let newer = cluster.start(2, Catga::builder().remote::<new::Note>()).await;
            same.send(old::note()).await.expect("noted");
            assert_eq!([&handler, &same].map(findings), [[""; 0]; 2]);
            newer.send(new::note()).await.expect("noted");
            assert_eq!([&handler, &newer].map(findings), [["field-in-doubt"]; 2]);
        });
    }
}

#[test]
fn alias_helps_only_the_node_that_has_it() {
    catga_testkit::run(2, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, aliased::node()).await;
        let older = cluster.start(1, old::node()).await;
        older.send(old::note()).await.expect("noted");
        assert_eq!([&leader, &older].map(findings), [vec![], vec!["field-in-doubt"]]);
    });
}

#[test]
fn renamed_field_in_personal_data_is_a_finding() {
    use catga::{Format, MessagePack};

    catga_testkit::run(3, async |host| {
        let builder = old::node().host(host).personal_data(RootKeys::random());
        let node = builder.start().await.expect("it starts");
        let (secret, mut stored) = (node.send(old::Confide).await.expect("confided"), Vec::new());
        MessagePack::encode(&secret, &mut stored).expect("encoded");
        let aliased: Personal<aliased::Note> = MessagePack::decode(&stored).expect("decoded");
        let renamed: Personal<new::Note> = MessagePack::decode(&stored).expect("decoded");
        node.people().decrypt(&secret).await.expect("decrypted");
        node.people().decrypt(&aliased).await.expect("decrypted");
        assert_eq!(findings(&node), [""; 0]);
        node.people().decrypt(&renamed).await.expect("decrypted");
        assert_eq!(findings(&node), ["field-in-doubt"]);
    });
}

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

/// Returns the newer node, and true if its guard has missed the event of the older one. Node 0 leads.
async fn ban_on_both(cluster: &TestCluster, newer: usize) -> (Node, bool) {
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
        assert_eq!(findings(newer), [""; 0], "an event before the first guard");
        older.publish(old::Banned { guest: 1 }).await.expect("published");
        pause.close();
    });
    (newer.clone(), is_first.expect("answered"))
}

#[test]
fn newer_leader_adds_its_tags_to_the_event_of_an_older_node() {
    catga_testkit::run(5, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let (newer, has_missed) = ban_on_both(&cluster, 0).await;
        assert_eq!((has_missed, findings(&newer)), (false, vec![]));
    });
}

#[test]
fn guard_beside_an_older_leader_that_omits_its_tag_is_a_finding() {
    catga_testkit::run(6, async |host| {
        let cluster = TestCluster::on_server(&host, 6, 2);
        let (newer, has_missed) = ban_on_both(&cluster, 1).await;
        assert_eq!((has_missed, findings(&newer)), (true, vec!["events-untagged"]));
    });
}
