//! Unique values, and the blind index that keeps them unreadable.

use std::path::Path;

use catga::admin::People;
use catga::prelude::*;
use catga::tools::{Which, restore};
use catga::{BlindIndex, Builder, DataDir, RootKeys, Unique};
use catga_testkit::{given, run};
use catga_tests::{TestCluster, copy_dir};
use futures_util::future::join_all;

const OLD: &str = "a00102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const NEW: &str = "b00102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

const NAMES: Unique = Unique::new("name");
const EMAILS: Unique = Unique::new("email");
const HASHES: BlindIndex = BlindIndex::new("email");

#[derive(DomainError, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
#[error("it is taken")]
struct Taken;

/// Replies with the owner of the former name.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.rename", reply = Option<String>, error = Taken)]
struct Rename {
    user: String,
    former: String,
    name: String,
}

/// Replies with the hash.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.register", reply = String, error = Taken)]
struct Register {
    user: u64,
    email: String,
}

/// A saga that claims the name `x`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.welcome", reply = Option<String>, error = Taken)]
struct Welcome {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.encrypt")]
struct Encrypt(String);

struct Users;

#[service]
impl Users {
    async fn rename(&self, cmd: Rename, tx: &mut Tx) -> Answer<Option<String>, Taken> {
        let owner = NAMES.owner(tx, &cmd.former).await?;
        NAMES.release(tx, &cmd.former, &cmd.user).await?;
        NAMES.claim(tx, &cmd.name, &cmd.user, Taken).await?;
        Ok(owner)
    }

    async fn welcome(&self, _cmd: Welcome, saga: &Saga) -> Answer<Option<String>, Taken> {
        saga.send(rename("a", "", "x")).await
    }

    async fn encrypt(&self, Encrypt(person): Encrypt, tx: &mut Tx) -> Answer<()> {
        Ok(tx.person(&person).await.map(drop)?)
    }

    async fn register(&self, cmd: Register, tx: &mut Tx) -> Answer<String, Taken> {
        let hash = HASHES.hash(tx, &cmd.email).await?;
        EMAILS.claim(tx, &hash, &cmd.user, Taken).await?;
        Ok(hash)
    }
}

fn rename(user: &str, former: &str, name: &str) -> Rename {
    Rename { user: user.into(), former: former.into(), name: name.into() }
}

fn register(user: u64, email: &str) -> Register {
    Register { user, email: email.into() }
}

fn users(builder: Builder, keys: &str) -> Builder {
    let builder = builder.index(NAMES).index(EMAILS).index(HASHES);
    builder.personal_data(RootKeys::parse(keys).expect("keys")).service(|_| Users)
}

async fn find(index: BlindIndex, people: People) -> Option<String> {
    index.find(&people, "ann@example.com").await.expect("hashed")
}

#[tokio::test]
async fn only_its_owner_frees_a_value_and_a_rejected_change_frees_nothing() {
    let node = users(Catga::builder(), OLD).start().await.expect("it starts");
    assert_eq!(node.send(rename("a/100%", "", "x/y")).await, Ok(None));
    assert_eq!(node.send(rename("b", "x/y", "x%2Fy")).await, Ok(Some("a/100%".into())));
    assert_eq!(node.send(rename("b", "x%2Fy", "x/y")).await, Err(Taken.into()));
    assert_eq!(node.send(rename("c", "", "x%2Fy")).await, Err(Taken.into()));
    assert_eq!(node.send(rename("b", "x%2Fy", "x%2Fy")).await, Ok(Some("b".into())));
    assert_eq!(node.send(rename("c", "", "x%2Fy")).await, Err(Taken.into()));
    assert!(node.send(rename("a/100%", "x/y", "z")).await.is_ok());
    assert!(node.send(rename("c", "", "x/y")).await.is_ok());
    assert_eq!(node.health().findings, []);
}

#[test]
fn a_test_states_claims_as_events() {
    let owned = given().event(NAMES.claimed("x", "a"));
    owned
        .when(&Users, rename("a", "x", "y"))
        .then_events([NAMES.released("x"), NAMES.claimed("y", "a")]);
    owned.when(&Users, rename("a", "", "y")).then_conflicts_with([NAMES.claimed("y", "b")]);
    assert_ne!(NAMES.claimed(&("x", "y"), "a"), NAMES.claimed("x/y", "a"));
}

#[test]
fn the_test_of_a_saga_sees_its_claims() {
    given().when_saga(|| Users, Welcome {}).then_each(|end| match end.answer() {
        Ok(_) => end.events([NAMES.claimed("x", "a")]),
        Err(_) => assert!(!end.faults().is_empty()),
    });
}

#[test]
fn of_concurrent_first_claims_on_all_nodes_one_counts() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| users(Catga::builder().separate_tenants(), OLD)).await;
        let claim = |user: u64| {
            let sending = nodes[user as usize % 3].send(register(user, "ann@example.com"));
            sending.tenant(format!("tenant-{user}")).into_future()
        };
        let answers = join_all((0..30).map(claim)).await;
        let hashes: Vec<_> = answers.iter().flatten().collect();
        assert_eq!(hashes.len(), 1, "{answers:?}");
        assert_eq!(answers.iter().filter(|it| **it == Err(Taken.into())).count(), 29);
        for node in &nodes {
            assert_eq!(find(HASHES, node.people()).await.as_ref(), Some(hashes[0]));
        }
    });
}

#[tokio::test]
async fn hashes_differ_between_values_and_journals_and_their_key_cannot_be_erased() {
    let mut hashes = std::collections::BTreeSet::new();
    for _ in 0..2 {
        let builder = Catga::builder().index(HASHES.digits(4)).index(BlindIndex::new("phone"));
        let node = users(builder, OLD).start().await.expect("it starts");
        assert_eq!(find(HASHES, node.people()).await, None);
        let hash = node.send(register(1, "ann@example.com")).await.expect("free");
        let refused = node.people().erase("catga.index.email", "by mistake").await;
        assert!(refused.expect_err("no person").message().contains("blind index"));
        assert!(node.send(Encrypt("catga.indexer".into())).await.is_ok());
        assert!(node.send(Encrypt("catga.index.email".into())).await.is_err());
        assert_eq!(find(HASHES.digits(4), node.people()).await.as_deref(), Some(&hash[..4]));
        assert_eq!(find(BlindIndex::new("phone"), node.people()).await, None);
        hashes.extend([hash, node.send(register(2, "bob@example.com")).await.expect("free")]);
    }
    assert_eq!(hashes.len(), 4);
}

/// `GOLDEN_UNIQUE=DIR` writes such a directory.
#[tokio::test]
async fn stored_claims_and_hashes_outlast_a_restore_and_a_new_root_key() {
    let start = async |dir: &Path, keys: &str| {
        let data = DataDir::new(dir.join("data")).segment_bytes(4096);
        users(Catga::builder().name("golden"), keys)
            .data_dir(data)
            .start()
            .await
            .expect("it starts")
    };
    if let Some(dir) = std::env::var_os("GOLDEN_UNIQUE") {
        let (dir, data) = (Path::new(&dir), tempfile::tempdir().expect("a directory"));
        let node = start(data.path(), OLD).await;
        let hash = node.send(register(1, "ann@example.com")).await.expect("free");
        node.send(rename("a/b", "", "x/y")).await.expect("free");
        node.backup(dir.join("backups")).await.expect("a backup");
        std::fs::write(dir.join("hash"), hash).expect("written");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/unique-values"), dir);
    let hash = std::fs::read_to_string(dir.join("hash")).expect("read");
    let restored = restore(dir.join("backups"), Which::Latest, dir.join("data"), "golden").await;
    restored.expect("restored");
    let node = start(dir, &format!("{NEW} {OLD}")).await;
    node.resume_restored().await.expect("resumed");
    node.rotate_person_keys().await.expect("rotated");
    node.shutdown().await;

    let node = start(dir, NEW).await;
    assert_eq!(find(HASHES, node.people()).await, Some(hash));
    assert_eq!(node.send(register(2, "ann@example.com")).await, Err(Taken.into()));
    assert_eq!(node.send(rename("c", "x/y", "z")).await, Ok(Some("a/b".into())));
    node.shutdown().await;
}
