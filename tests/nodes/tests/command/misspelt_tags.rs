//! A tag of `Tx::require` that no event can have is a finding.

use catga::prelude::*;
use catga_testkit::run;
use catga_tests::fault;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.joined", stream = User, key = id, tag = name, tag = team)]
struct Joined {
    id: u32,
    name: String,
    team: u32,
}

#[derive(Clone)]
struct User;

#[aggregate(name = "user")]
impl User {
    fn joined(_event: &Joined) -> Self {
        Self
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Users(u32);

#[projection(name = "users", version = 1)]
impl Users {
    fn joined(&mut self, _event: &Joined) {
        self.0 += 1;
    }
}

/// Admits only the first user, under this tag.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.join", reply = bool)]
struct Join(u32, String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.import")]
struct Import {}

struct Door(View<Users>);

#[service]
impl Door {
    async fn join(&self, cmd: Join, tx: &mut Tx) -> Answer<bool> {
        let is_first = self.0.read(|users| users.0 == 0)?;
        tokio::task::yield_now().await;
        tx.require(Tag::from_stored(cmd.1));
        if is_first {
            tx.append(Joined { id: cmd.0, name: "Ann".into(), team: 7 });
        }
        Ok(is_first)
    }

    async fn import(&self, _cmd: Import, tx: &mut Tx) -> Answer<()> {
        tx.append(Joined { id: 0, name: "Bob".into(), team: 7 });
        Ok(())
    }
}

fn door() -> catga::Builder {
    Catga::builder().service(|n| Door(n.projection()))
}

#[test]
fn a_misspelt_tag_is_reported_and_the_similar_tag_of_the_event_guards() {
    for (tag, is_reported, is_guarded) in [
        ("name/Ann", false, true),
        ("name/Bob", false, false),
        ("team/8", false, false),
        ("nmae/Ann", true, true),
        ("name/ann ", true, true),
        ("nmae/Bob", true, false),
        ("name/acme/Ann", true, false),
        ("team/team-7", true, false),
    ] {
        run(1, async |host| {
            let node = door().host(host.clone()).start().await.expect("it starts");
            let join = async |id| node.send(Join(id, tag.into())).await.expect("decided");
            let (one, other) = tokio::join!(join(1), join(2));
            let has_finding = node.health().findings.iter().any(|it| it.code == "tag-unmatched");
            assert_eq!((has_finding, one != other), (is_reported, is_guarded), "{tag}");
        });
    }
}

#[tokio::test]
async fn a_first_event_that_is_appended_again_gets_no_advice_to_append() {
    let node = door().start().await.expect("it starts");
    node.send(Import {}).await.expect("imported");
    let refused = fault(node.send(Import {}).await);
    assert!(refused.message().contains("an event that continues it"), "{refused}");
}
