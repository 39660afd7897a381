//! A guard whose handler records no event with the required tag, and guards with different tags.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::prelude::*;
use catga_testkit::run;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.registered", stream = User, key = id, tag = name)]
struct Registered {
    id: u32,
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.renamed", stream = User, key = id, tag = new_name)]
struct Renamed {
    id: u32,
    new_name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.greeted", stream = User, key = id, tag = name)]
struct Greeted {
    id: u32,
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.swapped", stream = User, key = id, tag = name, tag = new_name)]
struct Swapped {
    id: u32,
    name: String,
    new_name: String,
}

#[derive(Clone, Default)]
struct User;

#[aggregate(name = "user")]
impl User {
    fn registered(&mut self, _event: &Registered) {}

    fn renamed(&mut self, _event: &Renamed) {}

    fn swapped(&mut self, _event: &Swapped) {}

    fn greeted(&mut self, _event: &Greeted) {}
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Names(BTreeSet<String>);

#[projection(name = "names", version = 1)]
impl Names {
    fn registered(&mut self, event: &Registered) {
        self.0.insert(event.name.clone());
    }

    fn swapped(&mut self, event: &Swapped) {
        self.0.insert(event.new_name.clone());
    }

    fn renamed(&mut self, event: &Renamed) {
        self.0.insert(event.new_name.clone());
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Action {
    Register,
    Rename,
    /// Requires the tag of its own event.
    RenameByNewName,
    /// Also tags the former name.
    Swap,
    Greet,
}

#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "user.claim", reply = bool)]
struct Claim {
    id: u32,
    action: Action,
    is_guarded: bool,
    /// Leaves the event to a send, which has a guard if this is true.
    send: Option<bool>,
}

struct Desk(View<Names>);

#[service]
impl Desk {
    async fn claim(&self, cmd: Claim, tx: &mut Tx) -> Answer<bool> {
        let (id, name) = (cmd.id, "ann".to_owned());
        if cmd.is_guarded {
            let is_taken = self.0.read(|names| names.0.contains(&name))?;
            tokio::task::yield_now().await;
            let tag = match cmd.action {
                Action::RenameByNewName | Action::Swap => "new_name",
                _ => "name",
            };
            tx.require(Tag::new(tag, &name));
            if is_taken {
                return Ok(false);
            }
        }
        match (cmd.send, cmd.action) {
            (Some(is_guarded), _) => _ = tx.send(Claim { is_guarded, send: None, ..cmd }),
            (None, Action::Register) => tx.append(Registered { id, name }),
            (None, Action::Rename | Action::RenameByNewName) => {
                tx.append(Renamed { id, new_name: name });
            }
            (None, Action::Swap) => tx.append(Swapped { id, name: "old".into(), new_name: name }),
            (None, Action::Greet) => tx.append(Greeted { id, name }),
        }
        Ok(true)
    }
}

fn desk() -> catga::Builder {
    Catga::builder().service(|n| Desk(n.projection()))
}

#[test]
fn a_value_that_is_recorded_under_another_tag_is_guarded() {
    use Action::{Register, Rename, RenameByNewName, Swap};
    for actions in [
        [Rename, Rename],
        [Rename, Register],
        [Register, Rename],
        [Register, RenameByNewName],
        [RenameByNewName, Register],
        [Register, Swap],
        [Swap, Register],
    ] {
        run(1, async |host| {
            let node = desk().host(host).start().await.expect("it starts");
            let claim = async |id: u32| {
                let claim =
                    Claim { id, action: actions[id as usize], is_guarded: true, send: None };
                node.send(claim).await.expect("decided")
            };
            let (one, other) = tokio::join!(claim(0), claim(1));
            assert_ne!(one, other, "{actions:?}");
        });
    }
}

#[test]
fn an_event_that_a_guard_leaves_to_an_unguarded_send_is_reported() {
    for (action, is_send_guarded, is_reported) in [
        (Action::Register, false, true),
        (Action::Register, true, false),
        (Action::Greet, false, false),
    ] {
        run(1, async |host| {
            let node = desk().host(host).start().await.expect("it starts");
            let claim = Claim { id: 1, action, is_guarded: true, send: Some(is_send_guarded) };
            assert!(node.send(claim).await.expect("decided"));
            node.host().sleep(Duration::from_secs(2)).await;
            let codes: Vec<_> = node.health().findings.iter().map(|it| it.code).collect();
            assert_eq!(codes, Vec::from_iter(is_reported.then_some("tag-unguarded")), "{action:?}");
        });
    }
}
