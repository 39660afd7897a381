//! Releases that rename, add or drop a unique or a blind index, or change the form of its values.

use std::path::Path;

use catga::prelude::*;
use catga::tools::{Which, restore};
use catga::{BlindIndex, Builder, DataDir, RootKeys, Unique};
use catga_testkit::run;
use catga_tests::{TestCluster, copy_dir};
use futures_util::future::join_all;

const EMAILS: Unique = Unique::new("user/e-mail");
const RENAMED: Unique = Unique::new("member/e-mail");
const NAMES: Unique = Unique::new("user/name");
const HASHES: BlindIndex = BlindIndex::new("user/e-mail").digits(16);
const PAIR: (&str, &str) = ("north", "ann@example.com");

#[derive(DomainError, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
#[error("it is taken")]
struct Taken;

/// Claims one and the same address for this user.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.register", error = Taken)]
struct Register(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.hash")]
struct Hash {}

/// Claims, releases, reads and hashes a value of two parts. Replies which of these have failed.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.use-pair", reply = [bool; 4])]
struct UsePair {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.imported", stream = User, key = user)]
struct Imported {
    user: u64,
}

#[derive(Clone, Default)]
struct User;

#[aggregate(name = "user")]
impl User {
    fn imported(&mut self, _event: &Imported) {}
}

struct Imports;

#[service]
impl Imports {
    #[subscriber(name = "imports", each = "cluster", from = "start")]
    async fn imported(&self, _event: &Imported, tx: &mut Tx) -> Result<(), Fault> {
        HASHES.hash(tx, "ann@example.com").await.map(drop)
    }
}

/// Claims one and the same name for this user.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.claim-name", error = Taken)]
struct ClaimName(u64);

struct Names;

#[service]
impl Names {
    async fn claim(&self, ClaimName(user): ClaimName, tx: &mut Tx) -> Answer<(), Taken> {
        NAMES.claim(tx, &("ann", "lee"), &user, Taken).await
    }
}

struct Users(Unique, BlindIndex);

#[service]
impl Users {
    async fn hash(&self, _cmd: Hash, tx: &mut Tx) -> Answer<()> {
        Ok(self.1.hash(tx, "ann@example.com").await.map(drop)?)
    }

    async fn use_pair(&self, _cmd: UsePair, tx: &mut Tx) -> Answer<[bool; 4]> {
        Ok([
            self.0.claim(tx, &PAIR, &2, Taken).await.is_err(),
            self.0.release(tx, &PAIR, &2).await.is_err(),
            self.0.owner(tx, &PAIR).await.is_err(),
            self.1.hash(tx, &PAIR).await.is_err(),
        ])
    }

    async fn register(&self, Register(user): Register, tx: &mut Tx) -> Answer<(), Taken> {
        let hash = self.1.hash(tx, "ann@example.com").await?;
        self.0.claim(tx, &hash, &user, Taken).await
    }
}

fn undeclared(unique: Unique, hashes: BlindIndex) -> Builder {
    let keys = RootKeys::parse(&"5e".repeat(32)).expect("a key");
    Catga::builder().personal_data(keys).service(move |_| Users(unique, hashes))
}

fn release(unique: Unique, hashes: BlindIndex) -> Builder {
    undeclared(unique, hashes).index(unique).index(hashes)
}

async fn start(builder: Builder, dir: &Path) -> Node {
    let data = DataDir::new(dir.join("data")).segment_bytes(4096);
    builder.name("golden").data_dir(data).start().await.expect("it starts")
}

/// A directory in which user 1 has the address.
async fn registered() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(release(EMAILS, HASHES), dir.path()).await;
    node.send(Register(1)).await.expect("free");
    assert_eq!(node.health().findings, []);
    node.shutdown().await;
    dir
}

/// Asserts that the node does not start, and asks for the declaration of `former`.
async fn assert_start_refused(builder: Builder, dir: &Path, former: &str) {
    let data = DataDir::new(dir.join("data")).segment_bytes(4096);
    let why = builder.name("golden").data_dir(data).start().await.expect_err("it is refused");
    assert!(why.to_string().contains(&format!("`.index({former})`")), "{why}");
}

/// Asserts that the node refuses a claim, and asks for the declaration of `former`.
async fn assert_refuses(node: &Node, former: &str) {
    let remedy = format!("`.index({former})`");
    match node.send(Register(2)).await {
        Err(Failure::Fault(fault)) => assert!(fault.message().contains(&remedy), "{fault}"),
        answer => panic!("expected a fault: {answer:?}"),
    }
}

#[tokio::test]
async fn a_renamed_unique_gives_no_value_twice_and_its_former_name_repairs_it() {
    let dir = registered().await;
    assert_start_refused(release(RENAMED, HASHES), dir.path(), r#"Unique::new("user/e-mail")"#)
        .await;

    let node = start(release(EMAILS, HASHES), dir.path()).await;
    assert_eq!(node.send(Register(2)).await, Err(Taken.into()));
    assert_eq!(node.health().findings, []);
}

#[tokio::test]
async fn a_blind_index_with_another_name_or_other_digits_is_refused() {
    let dir = registered().await;
    for changed in [BlindIndex::new("mail").digits(16), HASHES.digits(15), HASHES.digits(32)] {
        let former = r#"BlindIndex::new("user/e-mail").digits(16)"#;
        assert_start_refused(release(EMAILS, changed), dir.path(), former).await;
    }
}

#[tokio::test]
async fn a_new_index_works_beside_a_declared_one_and_a_rollback_goes_on() {
    let dir = registered().await;
    let node = start(release(RENAMED, HASHES).index(EMAILS), dir.path()).await;
    assert_eq!(node.send(Register(2)).await, Ok(()));
    assert_eq!(node.health().findings, []);
    node.shutdown().await;

    let node = start(release(EMAILS, HASHES), dir.path()).await;
    assert_eq!(node.health().findings, []);
    assert_eq!(node.send(Register(1)).await, Ok(()));
}

#[tokio::test]
async fn a_module_declares_its_own_indexes() {
    let builder = undeclared(EMAILS, HASHES).module("users", |it| it.index(EMAILS).index(HASHES));
    let node = builder.start().await.expect("it starts");
    assert_eq!(node.send(Register(1)).await, Ok(()));
    assert_eq!(node.health().findings, []);
}

#[test]
fn a_program_without_declarations_works_and_cannot_rename_an_index() {
    run(1, async |host| {
        // One executable may take the name from its settings.
        host.set_build_id(1);
        let start = async |builder: Builder| {
            builder.host(host.clone()).data_dir("/data").start().await.expect("it starts")
        };
        let node = start(undeclared(EMAILS, HASHES)).await;
        assert_eq!(node.send(Register(1)).await, Ok(()));
        assert_eq!(node.send(Register(2)).await, Err(Taken.into()));
        assert_eq!(node.health().findings, []);
        node.shutdown().await;

        let node = start(undeclared(RENAMED, HASHES)).await;
        assert_refuses(&node, r#"Unique::new("user/e-mail")"#).await;
    });
}

#[test]
fn a_program_without_declarations_may_have_two_unique_indexes() {
    run(1, async |host| {
        let builder = undeclared(EMAILS, HASHES).service(|_| Names).host(host.clone());
        let node = builder.start().await.expect("it starts");
        assert_eq!(node.send(Register(1)).await, Ok(()));
        assert_eq!(node.send(ClaimName(1)).await, Ok(()));
        assert_eq!(node.send(ClaimName(2)).await, Err(Taken.into()));
    });
}

#[tokio::test]
async fn an_undeclared_index_beside_declared_ones_is_refused_and_leaves_no_record() {
    let dir = registered().await;
    let node = start(undeclared(RENAMED, HASHES).index(EMAILS).index(HASHES), dir.path()).await;
    let refused = node.send(Register(2)).await.expect_err("it is not declared");
    assert!(refused.to_string().contains(r#"`Unique::new("member/e-mail")` is not declared"#));
    assert!(HASHES.digits(4).find(&node.people(), "ann@example.com").await.is_err());
    node.shutdown().await;
    assert_eq!(start(release(EMAILS, HASHES), dir.path()).await.health().findings, []);
}

#[test]
fn the_rollout_of_a_rename_ends_at_its_first_node() {
    for is_balanced in [false, true] {
        run(1, async |host| {
            let cluster = TestCluster::on_raft(&host, 1, 3);
            let builder = |unique| match is_balanced {
                true => release(unique, HASHES).balanced(),
                false => release(unique, HASHES),
            };
            let nodes = cluster.start_all(|_| builder(EMAILS)).await;
            let claim = |user: u64| nodes[user as usize % 3].send(Register(user)).into_future();
            assert_eq!(join_all((10..40).map(claim)).await.iter().flatten().count(), 1);
            nodes[2].shutdown().await;
            cluster.power_cycle(2).await;
            let why = cluster.try_start(2, builder(RENAMED)).await.expect_err("it is refused");
            assert!(why.to_string().contains(r#"`.index(Unique::new("user/e-mail"))`"#), "{why}");
            assert_eq!(nodes[0].send(Register(2)).await, Err(Taken.into()));
        });
    }
}

#[test]
fn of_two_names_that_two_releases_first_use_at_once_one_counts() {
    for seed in 1..=5 {
        run(seed, async |host| {
            let cluster = TestCluster::on_raft(&host, seed, 3);
            let unique = |number| if number == 2 { RENAMED } else { EMAILS };
            let nodes = cluster.start_all(|it| release(unique(it), HASHES).balanced()).await;
            // Otherwise the new key of the blind index would make the claims conflict.
            nodes[0].send(Hash {}).await.expect("hashed");
            let answers = tokio::join!(nodes[0].send(Register(1)), nodes[2].send(Register(2)));
            assert_ne!(answers.0.is_ok(), answers.1.is_ok(), "{answers:?}");
        });
    }
}

#[test]
fn a_lookup_fails_once_another_release_has_recorded_the_former_index() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let hashes = |number| if number == 2 { HASHES.digits(4) } else { HASHES };
        let nodes = cluster.start_all(|it| release(EMAILS, hashes(it)).balanced()).await;
        let find = async || hashes(2).find(&nodes[2].people(), "ann@example.com").await;
        assert_eq!(find().await, Ok(None));
        nodes[0].send(Register(1)).await.expect("free");
        let recorded = nodes[0].position().offset;
        cluster.wait_until("it is applied", || nodes[2].position().offset >= recorded).await;
        assert!(find().await.is_err());
    });
}

#[tokio::test]
async fn a_subscriber_records_the_index_that_it_uses() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(release(EMAILS, HASHES).service(|_| Imports), dir.path()).await;
    node.publish(Imported { user: 1 }).await.expect("recorded");
    while HASHES.find(&node.people(), "ann@example.com").await == Ok(None) {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    node.shutdown().await;
    let former = r#"BlindIndex::new("user/e-mail").digits(16)"#;
    assert_start_refused(release(EMAILS, HASHES.digits(4)), dir.path(), former).await;
}

/// `GOLDEN_INDEX_NAMES=DIR` writes such a directory.
#[tokio::test]
async fn stored_names_outlast_a_restore() {
    if let Some(to) = std::env::var_os("GOLDEN_INDEX_NAMES") {
        let dir = registered().await;
        let node = start(release(EMAILS, HASHES), dir.path()).await;
        node.backup(Path::new(&to).join("backups")).await.expect("a backup");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/index-names"), dir);
    let restored = restore(dir.join("backups"), Which::Latest, dir.join("data"), "golden").await;
    restored.expect("restored");
    let node = start(release(RENAMED, HASHES), dir).await;
    node.resume_restored().await.expect("resumed");
    assert_refuses(&node, r#"Unique::new("user/e-mail")"#).await;
    node.shutdown().await;

    let former = r#"BlindIndex::new("user/e-mail").digits(16)"#;
    assert_start_refused(release(EMAILS, HASHES.digits(4)), dir, former).await;
}

/// `GOLDEN_INDEX_PARTS=DIR` writes such a directory.
#[tokio::test]
async fn a_value_with_another_number_of_parts_is_refused_unless_the_index_is_mixed() {
    let (fresh, stored) = (registered().await, tempfile::tempdir().expect("a directory"));
    if let Some(to) = std::env::var_os("GOLDEN_INDEX_PARTS") {
        copy_dir(fresh.path(), Path::new(&to));
    }
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/index-parts"), stored.path());
    for dir in [fresh, stored] {
        for (builder, is_refused) in [
            (release(EMAILS, HASHES), true),
            (undeclared(EMAILS, HASHES), true),
            (undeclared(EMAILS, HASHES).mixed_index(EMAILS).mixed_index(HASHES), false),
        ] {
            let node = start(builder, dir.path()).await;
            assert_eq!(node.send(Register(2)).await, Err(Taken.into()));
            assert_eq!(node.send(UsePair {}).await, Ok([is_refused; 4]));
            let found = HASHES.find(&node.people(), &PAIR).await;
            let names_remedy = found.is_err_and(|fault| fault.message().contains("`.mixed_index("));
            assert_eq!(names_remedy, is_refused);
            node.shutdown().await;
        }
    }
}

#[tokio::test]
async fn an_index_of_an_earlier_build_learns_its_form_and_refuses_another() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/index-names"), dir);
    let restored = restore(dir.join("backups"), Which::Latest, dir.join("data"), "golden").await;
    restored.expect("restored");
    let node = start(release(EMAILS, HASHES), dir).await;
    node.resume_restored().await.expect("resumed");
    assert_eq!(node.send(Register(1)).await, Ok(()));
    assert_eq!(node.send(UsePair {}).await, Ok([true; 4]));
}
