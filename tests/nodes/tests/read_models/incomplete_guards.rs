//! A guard on a view that lacks forgotten events.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga::tools::{Which, restore_on};
use catga_host::Host;
use catga_tests::fault;

/// Replies false if the name is taken. Its stream begins again, so the event with the name is forgotten.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "register", reply = bool)]
struct Register(u32, String);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.named", stream = User, key = user, tag = name)]
struct Named {
    user: u32,
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.carried", stream = User, key = user)]
struct Carried {
    user: u32,
}

#[derive(Clone, Default, PartialEq)]
struct User;

#[aggregate(name = "user", ended = "1s")]
impl User {
    fn named(&mut self, _event: &Named) {}
    fn carried(&mut self, _event: &Carried) {}
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Names(BTreeSet<String>);

#[projection(name = "names")]
impl Names {
    fn named(&mut self, event: &Named) {
        self.0.insert(event.name.clone());
    }
}

struct Users(View<Names>);

#[service]
impl Users {
    async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<bool> {
        let Register(user, name) = cmd;
        tx.require(Tag::new("name", &name));
        if self.0.even_if_incomplete().read(|names| names.0.contains(&name))? {
            return Ok(false);
        }
        let mut loaded = tx.open::<User>(&user).await?.emit(Named { user, name })?;
        loaded.begin_again(Carried { user });
        Ok(true)
    }
}

#[test]
fn no_decision_by_an_incomplete_view_commits() {
    catga_testkit::run(1, async |host| {
        let start = async |dir| {
            let builder = Catga::builder().host(host.clone()).data_dir(dir);
            builder.service(|n| Users(n.projection())).start().await.expect("it starts")
        };
        let node = start("/data").await;
        assert_eq!(node.send(Register(1, "ann".into())).await, Ok(true));
        host.sleep(Duration::from_mins(3)).await;
        node.backup("/backups").await.expect("a backup");
        let name = node.name().to_string();
        host.power_cut().await;
        let machine: Arc<dyn Host> = host.clone();
        restore_on(&machine, "/backups", Which::Latest, "/new", name).await.expect("restored");
        let views = Path::new("/new/restored-views");
        for file in host.files().list(views).expect("the backup has the view") {
            host.files().remove(&views.join(file)).expect("removed");
        }

        let node = start("/new").await;
        for name in ["ann", "bob"] {
            let refused = fault(node.send(Register(2, name.into())).await);
            assert_eq!(refused.code(), FaultCode::ProjectionQuarantined, "{refused}");
            assert!(refused.message().contains("`.unguarded()`"), "{refused}");
        }
    });
}
