//! Personal data of one shard is read and erased through any other.

use std::path::Path;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use catga::admin::People;
use catga::applications::transport::{CallRequest, CallTransport};
use catga::host::Host;
use catga::http::get;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, DataDir, Personal, RootKeys, Routes};
use catga_testkit::VirtualHost;
use catga_tests::copy_dir;
use parking_lot::Mutex;
use tower::ServiceExt;

use super::bank::*;

type Name = Personal<String>;

/// Encrypts `PERSON on SHARD`. The first field of each command is its shard.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.register", reply = Name)]
struct Register(u64, String);

/// Decrypts in a `Tx`; with the flag by `tx.person`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.print", reply = Option<String>)]
struct Print(u64, Name, bool);

/// A saga that registers Ann on shard 1, and prints her name on shard 2.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.invite", reply = Option<String>)]
struct Invite(u64);

/// Erases Ann in a `Tx` that fails afterwards.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.leave")]
struct Leave(u64);

/// Replies from shard 1 with all that any shard has registered.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "guest.list", reply = Names)]
struct List {}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(value_type = Vec<Option<String>>)]
struct Names(Vec<Name>);

contract! { GuestApi: Register, Print, Invite, Leave, List }

struct Guests(People, Arc<Mutex<Vec<Name>>>);

#[service]
impl Guests {
    async fn register(&self, Register(shard, id): Register, tx: &mut Tx) -> Answer<Name> {
        let name: Name = tx.person(&id).await?.encrypt(&format!("{id} on {shard}"))?;
        self.1.lock().push(name.clone());
        Ok(name)
    }

    async fn print(&self, Print(_, name, by_tx): Print, tx: &mut Tx) -> Answer<Option<String>> {
        Ok(match by_tx {
            true => Some(tx.person(name.person()).await?.decrypt(&name)?),
            false => self.0.decrypt(&name).await?,
        })
    }

    async fn invite(&self, _cmd: Invite, saga: &Saga) -> Answer<Option<String>> {
        let name = saga.send(Register(1, "ann".into())).await?;
        saga.send(Print(2, name, false)).await
    }

    async fn leave(&self, _cmd: Leave, _tx: &mut Tx) -> Answer<()> {
        self.0.erase("ann", "her wish").await?;
        Err(Fault::invalid("too late").into())
    }

    async fn list(&self, _query: List) -> Answer<Names> {
        Ok(Names(self.1.lock().clone()))
    }
}

fn shards() -> Shards {
    let shards = Shards::hashed("guests", 4).key(|it: &Register| it.0).key(|it: &Print| it.0);
    shards.key(|it: &Invite| it.0).key(|it: &Leave| it.0).key(|_: &List| 1_u64)
}

fn guests(calls: &MemoryCalls, caller: &str) -> Import<GuestApi> {
    Import::sharded(shards(), |_| calls.of(caller)).contract::<GuestApi>()
}

fn guest_shard(
    calls: &MemoryCalls,
    number: usize,
    digit: &str,
    names: Arc<Mutex<Vec<Name>>>,
) -> Builder {
    let name = shards().applications()[number].clone();
    let export = Export::new().contract::<GuestApi>().people().trusted_caller("web");
    Catga::builder()
        .personal_data(RootKeys::parse(&digit.repeat(64)).expect("a key"))
        .service(move |it| Guests(it.people(), names))
        .shard(number, guests(calls, &name))
        .export(export.trusted_shards(&shards()).over(calls.of(&name)))
}

/// Each shard has the root key with its digit.
async fn start(host: &Arc<VirtualHost>, digits: &str) -> Bank {
    let mut bank = Bank { host: host.clone(), calls: MemoryCalls::new(), nodes: Vec::new() };
    let names = Arc::default();
    for number in 0..4 {
        let builder =
            guest_shard(&bank.calls, number, &digits[number..=number], Arc::clone(&names));
        bank.nodes.push(bank.add(builder).await);
    }
    bank
}

async fn register(bank: &Bank, shard: u64, id: &str) -> Name {
    bank.nodes[0].send(Register(shard, id.into())).await.expect("registered")
}

async fn list(node: &Node) -> String {
    let router = Routes::new("Guests").route("/guests", get::<List>()).into_router(node.clone());
    let request = axum::http::Request::get("/guests").body(Body::empty()).expect("a request");
    let Ok(response) = router.expect("valid").oneshot(request).await;
    let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    String::from_utf8_lossy(&body).into_owned()
}

#[test]
fn a_route_of_any_shard_decrypts_the_values_of_all_until_their_erasure() {
    run(1, async |host| {
        let bank = start(&host, "aaaa").await;
        for (shard, id) in [(0, "ann"), (1, "ann"), (2, "ann"), (1, "bob/1")] {
            register(&bank, shard, id).await;
        }
        for node in &bank.nodes {
            assert_eq!(list(node).await, r#"["ann on 0","ann on 1","ann on 2","bob/1 on 1"]"#);
        }
        assert_eq!(fault(bank.nodes[0].send(Leave(3)).await).message(), "too late");
        for node in &bank.nodes {
            assert_eq!(list(node).await, r#"[null,null,null,"bob/1 on 1"]"#);
        }
    });
}

#[test]
fn a_step_and_a_caller_need_only_the_shard_that_has_encrypted() {
    run(1, async |host| {
        let bank = start(&host, "aaaa").await;
        let web = bank.add(Catga::builder().import(guests(&bank.calls, "web"))).await;
        let (up, down) = (register(&bank, 2, "ann").await, register(&bank, 3, "ann").await);
        bank.nodes[3].shutdown().await;
        assert_eq!(web.send(Invite(0)).await, Ok(Some("ann on 1".into())));
        let (import, people) = (web.import("guests"), bank.nodes[1].people());
        let of_shard = bank.nodes[2].import("guests").decrypt(&up).await;
        for text in [import.decrypt(&up).await, people.decrypt(&up).await, of_shard] {
            assert_eq!(text, Ok(Some("ann on 2".into())));
        }
        for text in [import.decrypt(&down).await, people.decrypt(&down).await] {
            assert_eq!(text.map_err(|it| it.code()), Err(FaultCode::DependencyUnavailable));
        }
        let refused = fault(bank.nodes[1].send(Print(1, up, true)).await);
        assert!(refused.message().contains("`People::decrypt`"), "{refused}");
    });
}

#[test]
fn an_erasure_covers_all_shards_or_names_the_one_that_is_down() {
    run(1, async |host| {
        let bank = start(&host, "aaaa").await;
        let (node, name) = (&bank.nodes[0], register(&bank, 1, "bob/1").await);
        assert!(node.people().erase("ann", "a typo").await.is_err());
        register(&bank, 0, "ann").await;
        assert_eq!(node.erase_person(" bob/1", "his wish").await, Ok(()));
        for (shard, node) in (0..).zip(&bank.nodes) {
            assert_eq!(node.people().decrypt(&name).await, Ok(None));
            let again = node.send(Register(shard, "bob/1".into())).await;
            assert_eq!(fault(again).code(), FaultCode::PersonErased);
        }
        bank.nodes[2].shutdown().await;
        for erased in [node.people().erase("ann", "").await, node.erase_person("bob/1", "").await] {
            assert!(erased.expect_err("a shard is down").message().contains("`guests-2`"));
        }
    });
}

#[test]
fn a_key_is_only_for_shards_with_its_root_key() {
    run(1, async |host| {
        let (bank, host): (_, Arc<dyn Host>) = (start(&host, "abaa").await, host.clone());
        let text = bank.nodes[0].people().decrypt(&register(&bank, 1, "ann").await).await;
        assert!(text.expect_err("another root key").message().contains("lacks the root key"));
        for (caller, status) in [("guests-0", 200), ("web", 501)] {
            let (name, headers) = ("catga.people".into(), Default::default());
            let request = CallRequest { name, headers, body: "\n\u{3}ann".into() };
            let response = bank.calls.of(caller).call(&host, "guests-1", request).await;
            assert_eq!(response.expect("a response").status, status);
        }
    });
}

/// `tests/golden/shard-people` has shard 3 and a value of it. `GOLDEN_SHARD_PEOPLE=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_value_finds_its_shard() {
    let start = async |dir: &Path| {
        let (calls, data) = (MemoryCalls::new(), DataDir::new(dir.join("data")));
        let first = Box::pin(guest_shard(&calls, 0, "a", Arc::default()).start()).await;
        let last = guest_shard(&calls, 3, "a", Arc::default()).data_dir(data.segment_bytes(4096));
        [first, Box::pin(last.start()).await].map(|it| it.expect("it starts"))
    };
    if let Some(dir) = std::env::var_os("GOLDEN_SHARD_PEOPLE") {
        let [_first, last] = start(dir.as_ref()).await;
        let name = last.send(Register(3, "ann".into())).await.expect("registered");
        let json = serde_json::to_vec(&name).expect("JSON");
        std::fs::write(Path::new(&dir).join("name.json"), json).expect("written");
        last.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/shard-people"), dir.path());
    let json = std::fs::read(dir.path().join("name.json")).expect("readable");
    let name: Name =
        catga_vocabulary::Decryption::allow_stored_in(|| serde_json::from_slice(&json))
            .expect("a value");
    let [first, last] = start(dir.path()).await;
    assert_eq!(first.people().decrypt(&name).await, Ok(Some("ann on 3".into())));
    assert_eq!(last.send(Register(3, "ann".into())).await, Ok(name));
    last.shutdown().await;
}
