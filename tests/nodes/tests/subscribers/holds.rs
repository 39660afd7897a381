//! A journal that has gone back touches nothing outside until `resume`, and repeats no key even unnoticed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::host::Host;
use catga::prelude::*;
use catga::tools::{Which, restore, restore_on};
use catga::{Builder, DataDir};
use catga_testkit::{Wait, run};
use catga_tests::copy_dir;
use parking_lot::Mutex;

const HOUR: Duration = Duration::from_hours(1);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.request")]
struct Request {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.pay")]
struct Pay {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.announce")]
struct Announce {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "payout.requested", stream = Payout, key = payout)]
struct Requested {
    payout: u64,
}

#[derive(Clone, Default)]
struct Payout;

#[aggregate(name = "payout")]
impl Payout {
    fn requested(&mut self, _event: &Requested) {}
}

/// Notes the kind and the key of each call of another system.
#[derive(Clone, Default)]
struct Outside(Arc<Mutex<Vec<(&'static str, String)>>>);

#[service]
impl Outside {
    async fn request(&self, _cmd: Request, tx: &mut Tx) -> Answer<()> {
        tx.append(Requested { payout: 1 });
        tx.send(Pay {});
        tx.send(Announce {});
        Ok(())
    }

    async fn pay(&self, _cmd: Pay, saga: &Saga) -> Answer<()> {
        let key = saga.id::<Uuid>("pay").to_string();
        let key = key.as_str();
        let call = || async move {
            self.0.lock().push(("saga", key.to_owned()));
            Ok(())
        };
        saga.run("pay", call).await
    }

    async fn announce(&self, _cmd: Announce) -> Answer<()> {
        self.0.lock().push(("job", String::new()));
        Ok(())
    }

    #[subscriber(name = "bank", each = "cluster", from = "start")]
    async fn bank(&self, _event: &Requested, delivery: &Delivery) -> Result<(), Fault> {
        self.0.lock().push(("cluster", delivery.idempotency_key()));
        Ok(())
    }

    #[subscriber(name = "display", each = "node", from = "start")]
    async fn display(&self, _event: &Requested, delivery: &Delivery) -> Result<(), Fault> {
        self.0.lock().push(("node", delivery.idempotency_key()));
        Ok(())
    }
}

impl Outside {
    fn builder(&self) -> Builder {
        let service = self.clone();
        Catga::builder().name("shop").service(|_| service)
    }

    fn take_kinds(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.0.lock().drain(..).map(|(kind, _)| kind).collect();
        kinds.sort_unstable();
        kinds
    }
}

fn hold_of(node: &Node) -> Option<String> {
    let mut findings = node.health().findings.into_iter();
    findings.find(|finding| finding.code == "restored-jobs-held").map(|finding| finding.message)
}

#[test]
fn a_restored_journal_runs_no_work_until_it_is_resumed_and_a_restart_holds_nothing() {
    run(1, async |host| {
        let host: Arc<dyn Host> = host.clone();
        let outside = Outside::default();
        let start = async |dir: &str| {
            let builder = outside.builder().host(host.clone()).data_dir(dir);
            builder.start().await.expect("it starts")
        };
        let node = start("/data").await;
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        restore_on(&host, "/backups", Which::Latest, "/copy", "shop").await.expect("restored");

        let node = start("/copy").await;
        node.send(Request {}).await.expect("commands are served");
        host.sleep(HOUR).await;
        node.shutdown().await;
        let node = start("/copy").await;
        host.sleep(HOUR).await;
        assert_eq!(outside.take_kinds(), [""; 0]);
        let codes: Vec<_> = node.health().findings.iter().map(|finding| finding.code).collect();
        assert_eq!(codes, ["restored-jobs-held"]);
        assert!(hold_of(&node).is_some_and(|message| message.contains("`catga resume --at")));

        node.resume_restored().await.expect("resumed");
        assert_eq!(hold_of(&node), None);
        host.sleep(HOUR).await;
        assert_eq!(outside.take_kinds(), ["cluster", "job", "node", "saga"]);

        node.shutdown().await;
        let node = start("/copy").await;
        node.send(Request {}).await.expect("served");
        host.sleep(HOUR).await;
        assert_eq!(outside.take_kinds(), ["cluster", "job", "node", "saga"]);
        assert_eq!(hold_of(&node), None);
    });
}

#[tokio::test]
async fn an_older_disk_repeats_no_key_although_nothing_notices_it() {
    let temp = tempfile::tempdir().expect("a directory");
    let outside = Outside::default();
    let start = async |dir: &Path| {
        let builder = outside.builder().data_dir(DataDir::new(dir).segment_bytes(4096));
        builder.start().await.expect("it starts")
    };
    let disk = temp.path().join("disk");
    let snapshot = temp.path().join("snapshot");
    start(&disk).await.shutdown().await;
    copy_dir(&disk, &snapshot);

    for (dir, calls) in [(disk, 5), (snapshot, 10)] {
        let node = start(&dir).await;
        node.send(Pay {}).await.expect("paid");
        node.send(Request {}).await.expect("requested");
        Wait::secs(30).until("all work has run", || outside.0.lock().len() == calls).await;
        node.shutdown().await;
    }
    let calls = outside.0.lock();
    let keys: BTreeSet<_> = calls.iter().filter(|(kind, _)| *kind != "job").collect();
    assert_eq!(keys.len(), 8, "{calls:#?}");
}

/// `GOLDEN_HELD=DIR` writes such a journal, and its keys. Delete its `reserve`, and truncate the zeros of its log
/// segments to 4 KiB.
#[tokio::test]
async fn a_stored_hold_lasts_and_its_work_keeps_its_keys() {
    let temp = tempfile::tempdir().expect("a directory");
    let start = async |outside: &Outside, dir: &Path| {
        let builder = outside.builder().data_dir(DataDir::new(dir).segment_bytes(4096));
        builder.start().await.expect("it starts")
    };
    let mut golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/held-journal");
    let outside = Outside::default();
    if let Some(new) = std::env::var_os("GOLDEN_HELD") {
        golden = new.into();
        let backups = temp.path().join("backups");
        let restored = temp.path().join("restored");
        let node = start(&outside, &temp.path().join("first")).await;
        node.backup(&backups).await.expect("a backup");
        node.shutdown().await;
        restore(&backups, Which::Latest, &restored, "shop").await.expect("restored");
        let node = start(&outside, &restored).await;
        node.send(Request {}).await.expect("served");
        node.shutdown().await;
        copy_dir(&restored, &golden.join("data"));
    }

    copy_dir(&golden.join("data"), &temp.path().join("data"));
    let node = start(&outside, &temp.path().join("data")).await;
    assert!(hold_of(&node).is_some_and(|message| message.contains("restored from a backup")));
    node.resume_restored().await.expect("resumed");
    Wait::secs(30).until("all work has run", || outside.0.lock().len() == 4).await;
    node.shutdown().await;

    let calls: BTreeSet<_> =
        outside.0.lock().iter().map(|(kind, key)| format!("{kind}: {key}")).collect();
    let keys = golden.join("keys.json");
    if std::env::var_os("GOLDEN_HELD").is_some() {
        fs::write(&keys, serde_json::to_vec_pretty(&calls).expect("JSON")).expect("written");
    }
    let stored: BTreeSet<String> =
        serde_json::from_slice(&fs::read(keys).expect("read")).expect("JSON");
    assert_eq!(calls, stored);
}
