//! Who may send a `Personal` to an export.

use std::sync::Arc;

use catga::admin::People;
use catga::applications::Shards;
use catga::{Builder, Past, Personal, RootKeys};
use catga_testkit::VirtualHost;

use crate::fixture::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.register", reply = Personal<String>)]
struct Register;

/// Replies with the decrypted name.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.print", version = 2, past = PastPrint, reply = Option<String>)]
struct Print {
    name: Option<Personal<String>>,
}

#[derive(Past, Deserialize)]
#[past(name = "guest.print", version = 1)]
struct PastPrint {
    guest: Personal<String>,
}

impl From<PastPrint> for Print {
    fn from(past: PastPrint) -> Self {
        Self { name: Some(past.guest) }
    }
}

/// [`Print`], as an older caller has it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.print", reply = Option<String>)]
struct OlderPrint {
    guest: Personal<String>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.print-later")]
struct PrintLater(Personal<String>);

contract! { GuestsApi: Register, Print }
contract! { OlderGuestsApi: OlderPrint }

struct Guests(People);

#[service]
impl Guests {
    async fn register(&self, _cmd: Register, tx: &mut Tx) -> Answer<Personal<String>> {
        Ok(tx.person(&("guest", 1_u32)).await?.encrypt(&"Ann".to_owned())?)
    }

    async fn print(&self, cmd: Print, _tx: &mut Tx) -> Answer<Option<String>> {
        let Some(name) = cmd.name else { return Ok(None) };
        Ok(self.0.decrypt(&name).await?)
    }
}

struct Desk;

#[service]
impl Desk {
    async fn print_later(&self, PrintLater(name): PrintLater, tx: &mut Tx) -> Answer<()> {
        tx.send(Print { name: Some(name) });
        Ok(())
    }
}

fn guests() -> Builder {
    let keys = RootKeys::parse(&"7".repeat(64)).expect("a key");
    Catga::builder().personal_data(keys).service(|it| Guests(it.people()))
}

fn desk(calls: &MemoryCalls, name: &str) -> Builder {
    let import = Import::new("guests", calls.of(name)).contract::<GuestsApi>();
    Catga::builder().service(|_| Desk).import(import)
}

fn guests_export(transport: &MemoryCalls, application: &str) -> Export {
    Export::new().contract::<GuestsApi>().over(transport.of(application))
}

async fn start(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    Box::pin(builder.host(host.clone()).start()).await.expect("it starts")
}

#[track_caller]
fn assert_refused(answer: Answer<Option<String>>) {
    let refusal = fault(answer);
    assert_eq!(refusal.code(), FaultCode::Denied, "{refusal}");
    assert!(refusal.message().contains("`.people()`"), "{refusal}");
}

#[test]
fn an_export_without_people_refuses_a_personal_in_a_call_an_older_call_and_a_job() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = guests_export(&calls, "guests").trusted_caller("desk").caller("older");
        let callee = start(&host, guests().export(export)).await;
        let name = callee.send(Register).await.expect("registered");

        let caller = start(&host, desk(&calls, "desk")).await;
        assert_refused(caller.send(Print { name: Some(name.clone()) }).await);
        assert_eq!(caller.send(Print { name: None }).await, Ok(None));

        let import = Import::new("guests", calls.of("older")).contract::<OlderGuestsApi>();
        let older = start(&host, Catga::builder().import(import)).await;
        assert_refused(older.send(OlderPrint { guest: name.clone() }).await);

        caller.send(PrintLater(name)).await.expect("recorded");
        host.advance(MINUTE).await;
        let job = caller.sends().list("", 1).await.expect("listed").items.remove(0);
        let error = job.last_error.expect("it has failed");
        assert!(error.contains("`.people()`"), "{error}");
    });
}

#[test]
fn an_export_with_people_accepts_a_personal() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = guests_export(&calls, "guests").people().caller("desk");
        let callee = start(&host, guests().export(export)).await;
        let name = Some(callee.send(Register).await.expect("registered"));

        let caller = start(&host, desk(&calls, "desk")).await;
        assert_eq!(caller.send(Print { name }).await, Ok(Some("Ann".to_owned())));
    });
}

#[test]
fn a_shard_accepts_a_personal_from_another_shard() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let shards =
            || Shards::hashed("guests", 2).key(|_: &Register| 1_u64).key(|_: &Print| 1_u64);
        let mut nodes = Vec::new();
        for number in 0..2 {
            let name = shards().applications()[number].clone();
            let import = Import::sharded(shards(), |_| calls.of(&name)).contract::<GuestsApi>();
            let export = guests_export(&calls, &name).trusted_shards(&shards());
            nodes.push(start(&host, guests().shard(number, import).export(export)).await);
        }

        // One of the two passes the command on.
        let name = nodes[0].send(Register).await.expect("registered");
        for node in &nodes {
            let print = Print { name: Some(name.clone()) };
            assert_eq!(node.send(print).await, Ok(Some("Ann".to_owned())));
        }
    });
}
