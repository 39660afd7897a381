//! Personal data is encrypted wherever it is stored, and cannot be decrypted once the person is erased.

mod copies;
mod going_back;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::admin::People;
use catga::prelude::*;
use catga::tools::{Which, restore, restore_on};
use catga::{DataDir, FaultCode, Personal, RootKeys};
use catga_fuzz::by_tier;
use catga_testkit::VirtualHost;
use catga_tests::{TestCluster, copy_dir, load_dir, load_disk, save_disk};

const OLD: &str = "a00102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const NEW: &str = "b00102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

/// A name that is in no file unless it was written unencrypted.
const NAME: &str = "Annabella Quicksilver";

#[derive(Command, Serialize, Deserialize)]
#[command(name = "customer.rename", reply = Customer, error = Rejected)]
struct Rename {
    customer: u64,
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "customer.renamed", stream = Customer, key = customer)]
struct Renamed {
    customer: u64,
    name: Personal<String>,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
enum Rejected {
    #[error("the name is taken")]
    Taken(Personal<String>),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Customer {
    name: Option<Personal<String>>,
}

#[aggregate(name = "customer")]
impl Customer {
    fn renamed(&mut self, event: &Renamed) {
        self.name = Some(event.name.clone());
    }
}

/// All names, as a view stores them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Names(Vec<Personal<String>>);

#[projection(name = "names", version = 1)]
impl Names {
    fn renamed(&mut self, event: &Renamed) {
        self.0.push(event.name.clone());
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "customer.names", reply = Vec<Option<String>>)]
struct GetNames {}

struct Customers {
    names: View<Names>,
    people: People,
}

#[service]
impl Customers {
    async fn rename(&self, cmd: Rename, tx: &mut Tx) -> Answer<Customer, Rejected> {
        let person = tx.numbered_person(&cmd.customer).await?;
        let name = person.encrypt(&cmd.name)?;
        if cmd.name == "taken" {
            return Err(Rejected::Taken(name).into());
        }
        let customer = tx.open::<Customer>(&cmd.customer).await?;
        Ok(customer.emit(Renamed { customer: cmd.customer, name })?.into_state())
    }

    async fn names(&self, _query: GetNames) -> Answer<Vec<Option<String>>> {
        let mut names = Vec::new();
        for name in self.names.read(Names::clone)?.0 {
            names.push(self.people.decrypt(&name).await?);
        }
        Ok(names)
    }
}

async fn start(dir: &Path, keys: &str) -> catga::Result<Node> {
    let service = |n: &mut catga::Wiring| Customers { names: n.projection(), people: n.people() };
    let builder = Catga::builder().personal_data(RootKeys::parse(keys)?).service(service);
    Ok(builder.data_dir(dir).start().await?)
}

async fn rename(node: &Node, customer: u64, name: &str) -> Answer<Personal<String>, Rejected> {
    let customer = node.send(Rename { customer, name: name.to_owned() }).await?;
    Ok(customer.name.expect("it has one now"))
}

/// The files below `dir` that contain [`NAME`].
fn files_with_name(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(files_with_name(&path));
        } else if fs::read(&path)
            .map(|bytes| catga_journal::segment::decompressed(&bytes))
            .is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(NAME))
        {
            found.push(path.display().to_string());
        }
    }
    found
}

#[tokio::test]
async fn an_erased_person_stays_erased_after_a_restore() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let (data, backups) = (temp.path().join("data"), temp.path().join("backups"));
    let node = start(&data, OLD).await?;
    let ann = rename(&node, 1, NAME).await.expect("renamed");
    rename(&node, 2, "Bob").await.expect("renamed");
    assert_eq!(node.people().decrypt(&ann).await?.as_deref(), Some(NAME));
    let before = node.backup(&*backups).await?;

    node.people().erase(&1_u64, "a letter").await?;
    assert_eq!(node.people().decrypt(&ann).await?, None);
    assert_eq!(node.ask(GetNames {}).await, Ok(vec![None, Some("Bob".to_owned())]));
    node.people().erase(&1_u64, "again").await?;
    let unknown = node.people().erase(&3_u64, "a letter").await.expect_err("there is no data");
    assert!(unknown.message().contains("`3`"), "{unknown}");
    let Err(Failure::Fault(fault)) = rename(&node, 1, "Ann").await else {
        panic!("data of an erased person was recorded");
    };
    assert_eq!(fault.code(), FaultCode::PersonErased);
    node.backup(&*backups).await?;
    node.shutdown().await;
    if let Some(golden) = std::env::var_os("GOLDEN_BACKUPS") {
        copy_dir(&backups, golden.as_ref());
    }

    let restored = temp.path().join("restored");
    let misplaced = restore(&backups, Which::Number(before.number), &backups, "node1").await;
    assert!(misplaced.is_err_and(|error| error.to_string().contains("restore into another")));
    let made = restore(&backups, Which::Number(before.number), &restored, "node1").await?;
    assert_eq!(made.erased_people, ["1"]);
    let node = start(&restored, OLD).await?;
    assert_eq!(node.people().decrypt(&ann).await?, None, "the backup had the key");
    assert_eq!(node.ask(GetNames {}).await, Ok(vec![None, Some("Bob".to_owned())]));
    node.shutdown().await;
    let node = start(&restored, OLD).await?;
    assert_eq!(node.people().decrypt(&ann).await?, None);
    node.shutdown().await;
    assert_eq!(files_with_name(temp.path()), [""; 0]);
    Ok(())
}

/// `GOLDEN_LATER_ERASURES=DIR` writes the directory.
#[tokio::test]
async fn an_erasure_after_the_last_backup_is_repeated() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let (data, backups) = (temp.path().join("data"), temp.path().join("backups"));
    let node = start(&data, OLD).await?;
    for customer in 1..=3 {
        rename(&node, customer, "Bob").await.expect("renamed");
    }
    node.backup(&*backups).await?;
    node.people().erase(&1_u64, "a letter").await?;
    node.shutdown().await;
    let node = start(&data, OLD).await?;
    node.people().erase(&2_u64, "a letter").await?;
    node.list_erasures_in(&backups);
    node.shutdown().await;
    if let Some(golden) = std::env::var_os("GOLDEN_LATER_ERASURES") {
        copy_dir(&backups, golden.as_ref());
    }
    let golden = temp.path().join("golden");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/later-erasures"), &golden);
    for backups in [backups, golden] {
        let restored = backups.with_extension("restored");
        restore(&backups, Which::Latest, &restored, "node1").await?;
        let node = start(&restored, OLD).await?;
        assert_eq!(node.ask(GetNames {}).await, Ok(vec![None, None, Some("Bob".to_owned())]));
        // The erasures of a restored copy are not those of the original.
        node.list_erasures_in(&backups);
        let is_reported = || node.health().degraded.concat().contains("of another journal");
        catga_tests::wait_until("it asks for a backup", is_reported).await;
        node.people().erase(&3_u64, "a trial").await?;
        node.shutdown().await;
        let again =
            restore(&backups, Which::Latest, backups.with_extension("again"), "node1").await?;
        assert_eq!(again.erased_people, ["1", "2"]);
    }
    Ok(())
}

#[tokio::test]
async fn a_restarted_node_lists_erasures_with_its_backups_and_a_copy_does_not()
-> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let [data, copy, backups] = ["data", "copy", "backups"].map(|it| temp.path().join(it));
    let node = start(&data, OLD).await?;
    rename(&node, 1, "Ann").await.expect("renamed");
    rename(&node, 2, "Bob").await.expect("renamed");
    node.backup(&*backups).await?;
    node.shutdown().await;
    copy_dir(&data, &copy);
    for (dir, customer) in [(&data, 1_u64), (&copy, 2)] {
        let node = start(dir, OLD).await?;
        node.people().erase(&customer, "a letter").await?;
        node.shutdown().await;
    }
    let restored = restore(&backups, Which::Latest, temp.path().join("restored"), "node1").await?;
    assert_eq!(restored.erased_people, ["1"]);
    Ok(())
}

/// `GOLDEN_BACKUP_DIRECTORIES=DIR` writes the directory. The disk is virtual, since the note has absolute paths.
#[test]
fn erasures_are_listed_with_the_backups_that_an_earlier_release_has_noted() {
    let start_on = async |host: &Arc<VirtualHost>| {
        let builder = Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key"));
        let builder = builder.service(|n| Customers { names: n.projection(), people: n.people() });
        let builder = builder.name("golden").host(host.clone());
        let builder = builder.data_dir(DataDir::new("/data").segment_bytes(4096));
        Box::pin(builder.start()).await.expect("it starts")
    };
    if let Some(dir) = std::env::var_os("GOLDEN_BACKUP_DIRECTORIES") {
        catga_testkit::run(1, async |host| {
            let node = start_on(&host).await;
            rename(&node, 1, "Ann").await.expect("renamed");
            node.backup("/backups").await.expect("a backup");
            node.shutdown().await;
            save_disk(&host, Path::new(&dir));
        });
    }
    catga_testkit::run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/backup-directories");
        load_disk(&host, &golden).await;
        load_dir(&host, &golden, "backups").await;
        let node = start_on(&host).await;
        node.people().erase(&1_u64, "a letter").await.expect("erased");
        node.shutdown().await;
        let host: Arc<dyn catga_host::Host> = host;
        let restored = restore_on(&host, "/backups", Which::Latest, "/new", "node1").await;
        assert_eq!(restored.expect("restored").erased_people, ["1"]);
    });
}

#[tokio::test]
async fn an_erasure_between_a_restore_and_its_start_is_repeated() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let [data, backups, restored] = ["data", "backups", "restored"].map(|it| temp.path().join(it));
    let node = start(&data, OLD).await?;
    rename(&node, 1, "Ann").await.expect("renamed");
    node.backup(&*backups).await?;
    restore(&backups, Which::Latest, &restored, "node1").await?;
    node.people().erase(&1_u64, "a letter").await?;
    node.shutdown().await;
    let node = start(&restored, OLD).await?;
    node.list_erasures_in(&backups);
    let is_erased = async || node.ask(GetNames {}).await == Ok(vec![None]);
    catga_testkit::Wait::secs(60).until_async("she is erased", is_erased).await;
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn an_erasure_is_listed_once_the_backups_are_back() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let [backups, away, other] = ["backups", "away", "other"].map(|it| temp.path().join(it));
    let node = start(&temp.path().join("data"), OLD).await?;
    rename(&node, 1, "Ann").await.expect("renamed");
    node.list_erasures_in(&backups);
    node.backup(&*backups).await?;
    node.backup(&*other).await?;
    fs::rename(&backups, &away)?;
    node.people().erase(&1_u64, "a letter").await?;
    let is_reported = || node.health().degraded.concat().contains("has lost its backups");
    catga_tests::wait_until("it is a finding", is_reported).await;
    fs::rename(&away, &backups)?;
    node.shutdown().await;
    for dir in [backups, other] {
        let restored =
            restore(&dir, Which::Latest, dir.with_extension("restored"), "node1").await?;
        assert_eq!(restored.erased_people, ["1"]);
    }
    Ok(())
}

/// `an_erased_person_stays_erased_after_a_restore` has written the directory, with `GOLDEN_BACKUPS` set to it.
#[tokio::test]
async fn backups_of_an_earlier_release_keep_their_erasures() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let (backups, restored) = (temp.path().join("backups"), temp.path().join("restored"));
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/backups"), &backups);
    restore(&backups, Which::Number(1), &restored, "node1").await?;
    let node = start(&restored, OLD).await?;
    assert_eq!(node.ask(GetNames {}).await, Ok(vec![None, Some("Bob".to_owned())]));
    node.shutdown().await;
    fs::remove_file(backups.join("erased-people"))?;
    let lost = restore(&backups, Which::Number(1), temp.path().join("again"), "node1").await;
    assert!(lost.is_err_and(|error| error.to_string().contains("missing or incomplete")));
    Ok(())
}

#[tokio::test]
async fn after_a_rotation_the_former_root_key_is_not_needed() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let node = start(temp.path(), OLD).await?;
    let mut names = Vec::new();
    // A rotation takes 500 keys at a time.
    let customers = by_tier(520, 1_200);
    for customer in 0..customers {
        names.push(rename(&node, customer, &customer.to_string()).await.expect("renamed"));
    }
    node.people().erase(&7_u64, "a letter").await?;
    node.shutdown().await;

    let error = start(temp.path(), NEW).await.expect_err("the former root key is missing");
    assert!(error.to_string().contains("lacks the root key"), "{error}");

    let node = start(temp.path(), &format!("{NEW} {OLD}")).await?;
    let kept = customers - 1;
    assert_eq!(node.rotate_person_keys().await?, kept + 1, "and the key that checks root keys");
    assert_eq!(node.rotate_person_keys().await?, 0);
    node.shutdown().await;

    let node = start(temp.path(), NEW).await?;
    for (customer, name) in names.iter().enumerate() {
        let expected = (customer != 7).then(|| customer.to_string());
        assert_eq!(node.people().decrypt(name).await?, expected);
    }
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn an_unfinished_rotation_still_needs_the_former_root_key() -> Result<(), Box<dyn Error>> {
    let (temp, third) = (tempfile::tempdir()?, OLD.replacen('a', "c", 1));
    for (keys, customers) in [(OLD.to_owned(), 0..600), (format!("{third} {OLD}"), 600..601)] {
        let node = start(temp.path(), &keys).await?;
        for customer in customers {
            rename(&node, customer, NAME).await.expect("renamed");
        }
        node.shutdown().await;
    }
    let node = start(temp.path(), &format!("{NEW} {OLD}")).await?;
    node.rotate_person_keys().await.expect_err("the last customer needs the third key");
    node.shutdown().await;

    let error = start(temp.path(), NEW).await.expect_err("the former root key is missing");
    assert!(error.to_string().contains("lacks the root key"), "{error}");
    Ok(())
}

#[tokio::test]
async fn without_root_keys_personal_data_is_rejected() -> Result<(), Box<dyn Error>> {
    let service = |n: &mut catga::Wiring| Customers { names: n.projection(), people: n.people() };
    let node = Catga::builder().service(service).start().await?;
    let Err(Failure::Fault(fault)) = rename(&node, 1, NAME).await else {
        panic!("there is no key");
    };
    assert!(fault.message().contains(".personal_data("), "{fault}");
    Ok(())
}

#[tokio::test]
async fn a_rejection_can_have_the_first_data_of_a_person() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let node = start(temp.path(), OLD).await?;
    let Err(Failure::Domain(Rejected::Taken(name))) = rename(&node, 1, "taken").await else {
        panic!("the name is taken");
    };
    assert_eq!(node.people().decrypt(&name).await?.as_deref(), Some("taken"));
    node.shutdown().await;
    Ok(())
}

#[test]
fn each_node_decrypts_until_any_node_erases() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let builder = |_| {
            let builder = Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key"));
            builder.service(|n| Customers { names: n.projection(), people: n.people() })
        };
        let nodes = cluster.start_all(builder).await;
        // Two first commands of one person at once agree on one key.
        let (first, second) =
            futures_util::join!(rename(&nodes[0], 1, "Ann"), rename(&nodes[1], 1, "Anna"));
        let names = [first, second].map(|renamed| renamed.expect("renamed"));
        for node in &nodes {
            for (name, expected) in names.iter().zip(["Ann", "Anna"]) {
                let name = node.people().decrypt(name).await.expect("it has the key");
                assert_eq!(name.as_deref(), Some(expected));
            }
        }
        nodes[2].people().erase(&1_u64, "a letter").await.expect("erased");
        let erased = nodes[2].position();
        for node in &nodes {
            cluster.wait_until("it is applied", || node.position() >= erased).await;
            assert_eq!(node.people().decrypt(&names[0]).await, Ok(None));
        }
    });
}

#[test]
fn the_backup_of_a_stopped_node_lists_the_erased_people() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let builder = Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key"));
        let builder = builder.service(|n| Customers { names: n.projection(), people: n.people() });
        let node = cluster.start(0, builder).await;
        rename(&node, 17, NAME).await.expect("renamed");
        let first = Which::Number(node.backup("/backups").await.expect("a backup").number);
        node.people().erase(&17_u64, "a letter").await.expect("erased");
        node.shutdown().await;
        cluster.power_cycle(0).await;

        let host: Arc<dyn catga_host::Host> = cluster.host(0).clone();
        let owner = catga_tape::DataDir::owner(&*host.files(), Path::new("/data"));
        let (application, name) = owner.expect("readable").expect("an owner");
        let options = catga_tape::Options::new(application, name).with_data_dir(Path::new("/data"));
        let into = catga::admin::Backups::new("/backups");
        catga_tape::back_up_stopped(&host, &options, into).await.expect("a backup");
        let restored = restore_on(&host, "/backups", first, "/new", "node1").await;
        assert_eq!(restored.expect("restored").erased_people, ["17"]);

        // A restored node that has never started.
        let server = catga_tape::simulated::Server::new(host.clone(), 1);
        let (store, courier) = server.connect(&host, catga::status::NodeName::new("node1"));
        let servers = catga::Servers::connected(store, courier).app(&options.application);
        let restore =
            catga::tools::restore_to_on(&host, servers, "/backups", first, "/idle", "node1");
        restore.await.expect("restored");
        let (options, into) =
            (options.with_data_dir("/idle"), catga::admin::Backups::new("/second"));
        catga_tape::back_up_stopped(&host, &options, into).await.expect("a backup");
        let list = catga_journal::ErasedPeople::read(&*host.files(), Path::new("/second"));
        assert!(list.expect("readable").ids().eq(["17"]));
    });
}

#[test]
fn the_backup_of_a_node_without_root_keys_lists_the_erased_people() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let builder = Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key"));
        let builder = builder.service(|n| Customers { names: n.projection(), people: n.people() });
        let node = cluster.start(0, builder).await;
        rename(&node, 17, NAME).await.expect("renamed");
        let first = Which::Number(node.backup("/backups").await.expect("a backup").number);
        node.people().erase(&17_u64, "a letter").await.expect("erased");
        cluster.power_cycle(0).await;

        cluster.start(0, Catga::builder()).await.backup("/backups").await.expect("a backup");
        let host: Arc<dyn catga_host::Host> = cluster.host(0).clone();
        let restored = restore_on(&host, "/backups", first, "/new", "node1").await;
        assert_eq!(restored.expect("restored").erased_people, ["17"]);
    });
}

#[test]
fn no_node_serves_before_the_restored_one_has_repeated_the_erasures() {
    const PEOPLE: u64 = 300;
    let program = || {
        let keys = RootKeys::parse(OLD).expect("a key");
        let builder = Catga::builder().personal_data(keys);
        builder.service(|n| Customers { names: n.projection(), people: n.people() })
    };
    catga_testkit::run(1, async move |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let node = cluster.assign(0, program()).data_dir("/former").start().await.unwrap();
        for person in 0..PEOPLE {
            rename(&node, person, NAME).await.expect("renamed");
        }
        let which = Which::Number(node.backup("/backups").await.expect("a backup").number);
        for person in 0..PEOPLE {
            node.people().erase(&person, "a letter").await.expect("erased");
        }
        node.backup("/backups").await.expect("a backup");
        node.shutdown().await;
        let host = cluster.host(0).clone() as _;

        restore_on(&host, "/backups", which, "/data", "node1").await.expect("restored");

        let slow = Duration::from_millis(20);
        (0..3).for_each(|number| cluster.host(number).disk().set_sync_time(slow..=slow));
        let interrupted = async {
            let start = cluster.try_start(0, program());
            let started = catga_host::timeout(&*test, Duration::from_secs(5), start).await;
            assert!(started.is_err(), "it still erases");
            cluster.power_cut(0).await;
            test.advance(Duration::from_secs(15)).await;
            cluster.start(0, program()).await
        };
        let other = async |number| {
            let node = cluster.start(number, program()).await;
            assert_eq!(node.ask(GetNames {}).await.unwrap().iter().flatten().count(), 0);
            node
        };
        tokio::join!(interrupted, other(1), other(2));
    });
}

struct MailingList(std::sync::mpsc::Sender<()>);

#[service]
impl MailingList {
    #[subscriber(name = "list", each = "cluster", from = "now")]
    async fn list(&self, _event: &catga::PersonErased) -> Result<(), Fault> {
        self.0.send(()).map_err(|_| Fault::internal("the test has ended"))
    }

    #[subscriber(name = "files", each = "node", from = "now")]
    async fn files(&self, event: &catga::PersonErased) -> Result<(), Fault> {
        self.list(event).await
    }
}

#[tokio::test]
async fn new_subscribers_get_the_erasures_that_a_restore_repeats() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let (backups, restored) = (temp.path().join("backups"), temp.path().join("restored"));
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/backups"), &backups);
    restore(&backups, Which::Number(1), &restored, "node1").await?;
    let ((erased, deliveries), mut count) = (std::sync::mpsc::channel(), 0);
    let builder = Catga::builder().personal_data(RootKeys::parse(OLD)?);
    let node = builder.service(|_| MailingList(erased)).data_dir(&*restored).start().await?;
    node.resume_restored().await?;
    let have_both = || {
        count += deliveries.try_iter().count();
        count == 2
    };
    catga_tests::wait_until("both have the erasure", have_both).await;
    node.shutdown().await;
    Ok(())
}
