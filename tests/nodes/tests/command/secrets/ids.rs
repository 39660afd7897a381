use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use catga_testkit::Wait;
use catga_tests::copy_dir;
use catga_tests::shop::Ordered;
use catga_vocabulary::derive_uuid;
use parking_lot::Mutex;

use super::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "link.issue", reply = Uuid)]
struct Issue;

/// Notes the id of each attempt of its handlers.
#[derive(Clone, Default)]
struct Links {
    issued: Arc<Mutex<Vec<Uuid>>>,
    /// By the parcel of the event.
    mailed: Arc<Mutex<BTreeMap<String, Mailed>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Mailed {
    id: Uuid,
    /// True if a client can compute the id.
    is_public: bool,
}

#[service]
impl Links {
    /// The first attempt never ends.
    async fn issue(&self, _cmd: Issue, tx: &mut Tx) -> Answer<Uuid> {
        let id = tx.new_id();
        self.issued.lock().push(id);
        if self.issued.lock().len() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(id)
    }

    /// Fails, so that each event is a dead letter that can be delivered again.
    #[subscriber(name = "mail", each = "cluster", from = "start", on_failure = "pass")]
    async fn mail(&self, event: &Ordered, tx: &mut Tx, delivery: &Delivery) -> Result<(), Fault> {
        let id = tx.new_id();
        let incarnation = delivery.meta.as_ref().expect("it is recorded").position.incarnation;
        let is_public = id == derive_uuid(incarnation, tx.message_id(), 0, tx.now());
        self.mailed.lock().insert(event.parcel.clone(), Mailed { id, is_public });
        Err(Fault::invalid("the mail server refuses it"))
    }
}

impl Links {
    fn builder(&self) -> Builder {
        let links = self.clone();
        private::users().service(|_| links)
    }
}

async fn order(node: &Node, parcel: &str) {
    node.publish(Ordered { parcel: parcel.to_owned(), number: 1 }).await.expect("recorded");
}

async fn deliver_again(node: &Node) {
    for letter in node.letters().with_source("mail").all().await.expect("listed") {
        node.letters().retry(&letter.id).await.expect("recorded");
    }
}

async fn open(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("golden").data_dir(data).start().await.expect("it starts")
}

#[tokio::test]
async fn a_copy_of_the_data_does_not_predict_the_ids_of_commands() {
    let root = tempfile::tempdir().expect("a directory");
    let original = root.path().join("original");
    let copy = root.path().join("copy");
    let next_random_bits = async |dir: &Path| {
        let node = open(dir, plain::users()).await;
        let id = node.send(plain::register("")).await.expect("registered").id;
        node.shutdown().await;
        id.as_u64_pair().1
    };
    next_random_bits(&original).await;
    copy_dir(&original, &copy);
    assert_ne!(next_random_bits(&original).await, next_random_bits(&copy).await);
}

#[test]
fn a_command_keeps_its_ids_at_the_next_leader() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let links = Links::default();
        let nodes = cluster.start_all(|_| links.builder()).await;
        let fail_over = async {
            cluster.wait_until("the handler runs", || !links.issued.lock().is_empty()).await;
            cluster.kill(0).await;
            cluster.log().elect(Some(1));
        };
        let (id, ()) = tokio::join!(nodes[2].send(Issue), fail_over);
        assert_eq!(*links.issued.lock(), [id.expect("issued"); 2]);
    });
}

/// What the build that wrote `tests/golden/journal-secret` has answered.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Seen {
    registered: Registered,
    mailed: Mailed,
}

/// `GOLDEN_SECRET=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_secret_gives_the_same_ids_and_hashes() {
    let see = async |dir: &Path, is_new: bool| {
        let links = Links::default();
        let node = open(dir, links.builder()).await;
        if is_new {
            order(&node, "a").await;
        }
        deliver_again(&node).await;
        let registered = node.send(private::register("4111")).key("k").await.expect("registered");
        Wait::secs(30).until("it is mailed", || !links.mailed.lock().is_empty()).await;
        node.shutdown().await;
        Seen { registered, mailed: links.mailed.lock()["a"] }
    };
    if let Some(dir) = std::env::var_os("GOLDEN_SECRET") {
        let seen = see(&Path::new(&dir).join("data"), true).await;
        let json = serde_json::to_vec_pretty(&seen).expect("JSON");
        fs::write(Path::new(&dir).join("seen.json"), json).expect("written");
    }
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/journal-secret");
    let json = fs::read(golden.join("seen.json")).expect("read");
    let stored: Seen = serde_json::from_slice(&json).expect("JSON");
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&golden.join("data"), dir.path());
    assert!(!stored.mailed.is_public);
    assert_eq!(see(dir.path(), false).await, stored);
}
