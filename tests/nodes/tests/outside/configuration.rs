//! Each setting reaches its component, and overrides the program.

use std::collections::BTreeMap;

use catga::config::Loader;
use catga::{Cluster, DataDir, Limits};
use catga_host::Host;
use catga_journal::segment::{FileKind, write_whole};

use crate::outside::fixture::*;

fn loader() -> Loader {
    Config::loader().text("").variables([("", ""); 0])
}

fn config(text: &str) -> Config {
    loader().text(text).load().expect("a valid configuration")
}

async fn limits(config: &Config, program: Limits) -> Limits {
    let node = Catga::builder().config(config).limits(program).start().await.expect("it starts");
    node.limits().clone()
}

#[tokio::test]
async fn each_limit_is_a_setting_with_its_built_in_value() {
    let unset = config("");
    let settings = unset.settings().iter().filter(|it| it.path.starts_with("limits."));
    let mut count = 0;
    for setting in settings {
        let built_in = setting.value.as_deref().expect("a limit has a default");
        let with = |value: &str| loader().set(&setting.path, value).load();
        let same = with(built_in).expect("a valid default");
        assert_eq!(limits(&same, Limits::default()).await, Limits::default(), "{}", setting.path);
        let (other, shown) = with("7").map_or_else(|_| (with("7s"), "7s"), |it| (Ok(it), "7"));
        let changed = limits(&other.expect("a number or a time"), Limits::default()).await;
        let field = format!(" {}: {shown},", &setting.path["limits.".len()..]);
        assert!(format!("{changed:#?}").contains(&field), "{field} in {changed:#?}");
        count += 1;
    }
    assert_eq!(count, format!("{:#?}", Limits::default()).matches(": ").count());
}

#[tokio::test]
async fn a_setting_overrides_the_program_and_leaves_its_other_values() {
    let mut program = Limits::default();
    (program.reruns, program.keys) = (1, 2);
    let limits = limits(&config("limits.reruns = 3"), program).await;
    assert_eq!((limits.reruns, limits.keys), (3, 2));
    let builder = Catga::builder().config(&config("node.name = 'b'")).name("a");
    assert_eq!(builder.start().await.expect("it starts").name().as_str(), "b");
}

#[test]
fn a_setting_that_would_leave_the_node_less_durable_stops_the_start() {
    catga_testkit::run(1, async |host| {
        let start = async |text: &str, variables: &[(&str, &str)], dir: Option<&str>| {
            let config = loader().text(text).variables(variables.to_vec()).load().expect("valid");
            let builder = Catga::builder().host(host.clone()).config(&config);
            let started = match dir {
                Some(dir) => builder.data_dir(dir).start().await,
                None => builder.start().await,
            };
            started.map_err(|error| error.to_string())?.shutdown().await;
            Ok::<_, String>(())
        };
        for (text, variable, dir, named) in [
            ("node.data_dir = ''", ("", ""), None, "catga.toml:1"),
            ("", ("DATA_DIR", " "), None, "DATA_DIR"),
            ("", ("CLUSTER_MEMBERS", ""), Some("/data"), "CLUSTER_MEMBERS"),
            ("", ("Journal__In", ""), Some("/data"), "Journal__In"),
            ("postgres.connection = 'postgres://db/shop'", ("", ""), None, "journal.in"),
        ] {
            let error = start(text, &[variable], dir).await.expect_err(named);
            assert!(error.contains(named), "{error}");
        }
        assert_eq!(start("", &[("DATA_DIR", "")], Some("/data")).await, Ok(()));
    });
}

#[test]
fn the_directory_of_a_node_on_servers_is_named_as_such() {
    catga_testkit::run(1, async |host| {
        let files = host.files();
        files.create_dir("/data".as_ref()).await.expect("created");
        let identity =
            write_whole(&*files, "/data/identity".as_ref(), FileKind::TapeIdentity, 1, b"");
        identity.await.expect("written");
        let error =
            Catga::builder().host(host).data_dir("/data").start().await.expect_err("refused");
        assert!(error.to_string().contains("whose journal is on a server"), "{error}");
    });
}

#[test]
fn blank_files_for_tls_and_a_blank_archive_are_errors() {
    for name in ["CLUSTER_TLS_CA", "CLUSTER_TLS_CERT", "Nats__TlsCa", "CATGA__STORAGE__ARCHIVE"] {
        let error = loader().variables([(name, "")]).load().expect_err("blank");
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn a_data_directory_is_chosen_or_moved() {
    catga_testkit::run(1, async |host| {
        let config = config("node.data_dir = '/configured'");
        let builder = || Catga::builder().host(host.clone()).config(&config);
        let node = builder().start().await.expect("it starts");
        assert_eq!(node.data_dir(), Some("/configured".as_ref()));
        node.shutdown().await;
        let node = builder().data_dir("/program").start().await.expect("it starts");
        assert_eq!(node.data_dir(), Some("/configured".as_ref()));
        node.shutdown().await;
    });
}

#[tokio::test]
async fn the_backend_checks_its_settings_and_the_options_of_the_program() {
    let members = "cluster.members = ['http://localhost:1']";
    for (text, expected) in [
        ("storage.segment_bytes = 5".to_owned(), "segment_bytes"),
        ("storage.checkpoint_bytes = 0".to_owned(), "checkpoint_bytes"),
        ("node.engine_version_max = 999".to_owned(), "999"),
        (format!("{members}\ncluster.secret = 'short'"), "secret"),
        (format!("{members}\ncluster.tls_ca = 'ca.pem'"), "TLS between peers needs three files"),
        (format!("{members}\ncluster.election_timeout = '7ms'"), "7ms"),
        (format!("{members}\ncluster.heartbeat_interval = '77s'"), "77s"),
        (format!("{members}\ncluster.keepalive_timeout = '78s'"), "78s"),
    ] {
        // The empty path is invalid too, so nothing is opened.
        let data = DataDir::new("");
        let builder = Catga::builder().data_dir(data).config(&config(&text));
        let error = builder.start().await.expect_err("it is invalid").to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let cluster = Cluster::new("shop", ["http://localhost:1", "http://localhost:2"]);
    let builder = Catga::builder().cluster(cluster).config(&config("storage.segment_bytes = 5"));
    let error = builder.start().await.expect_err("it is invalid").to_string();
    assert!(error.contains("segment_bytes"), "{error}");
}

#[test]
fn a_program_in_memory_becomes_a_cluster() {
    catga_testkit::run(1, async |machine| {
        let network = catga_testkit::network::SimNetwork::new(1, machine.trace());
        let start = async |number: u64| {
            let name = format!("machine{number}");
            let disk = catga_testkit::disk::SimDisk::new(number);
            let host = catga_testkit::VirtualHost::in_network(number, disk, &network, &name);
            let text = "[cluster]\nmembers = ['http://machine1:1', 'http://machine2:2']\n\
                        secret = '0123456789abcdef'";
            let variables = [("PORT", number.to_string())];
            let config = loader().text(text).variables(variables).load().expect("valid");
            Catga::builder().host(host).config(&config).start().await.expect("it starts")
        };
        let (first, second) = join(Box::pin(start(1)), Box::pin(start(2))).await;
        assert_eq!([first.name().as_str(), second.name().as_str()], ["node1", "node2"]);
        assert_eq!(first.cluster().status().members.len(), 2);
    });
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Depot {
    #[serde(alias = "bankUrl")]
    bank_url: String,
    mode: Option<Mode>,
    fees: BTreeMap<Currency, u8>,
    shelves: BTreeMap<String, Vec<u8>>,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Mode {
    DryRun,
    Replay { speed: u8 },
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
enum Currency {
    Eur,
}

fn depot(text: &str, variables: &[(&str, &str)]) -> Result<Depot, String> {
    let loader = loader().section::<Depot>("depot").text(text).variables(variables.iter().copied());
    loader.load().and_then(|config| config.section("depot")).map_err(|error| error.to_string())
}

#[test]
fn a_variable_names_a_variant_in_any_spelling() {
    let mode = |variable| depot("depot.mode.Replay.speed = 1", &[variable]).map(|it| it.mode);
    let modes = [("DEPOT__MODE__REPLAY__SPEED", "2"), ("DEPOT__MODE", "dry_run")].map(mode);
    let fees = depot("", &[("DEPOT__FEES__EUR", "3")]).map(|it| it.fees);
    let expected = [Mode::Replay { speed: 2 }, Mode::DryRun].map(|mode| Ok(Some(mode)));
    assert_eq!((modes, fees), (expected, Ok([(Currency::Eur, 3)].into())));
}

#[test]
fn an_alias_in_another_spelling_is_the_same_field() {
    assert_eq!(depot("depot.bank_url = 'a'", &[]).map(|it| it.bank_url), Ok("a".to_owned()));
}

#[test]
fn keys_of_a_map_that_count_as_one_name_are_an_error() {
    let error = depot("[depot.shelves]\nA-12 = [1]\nA1-2 = [1]", &[]).expect_err("one is lost");
    assert!(
        error.contains("catga.toml:3: `depot.shelves` has the keys `A-12` and `A1-2`"),
        "{error}"
    );
}
