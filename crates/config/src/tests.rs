use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use crate::kind::ValueKind;
use crate::{AnySetting, Config, Loader, Origin, SETTINGS, Secret};

fn loader(text: &str, variables: &[(&str, &str)]) -> Loader {
    Config::loader().text(text).variables(variables.iter().copied())
}

fn faults(loader: &Loader) -> Vec<String> {
    loader.load().expect_err("it is invalid").faults
}

fn variable(config: &Config, name: &'static str) -> Option<String> {
    config.variables().text(name).expect("a valid value")
}

#[test]
fn the_environment_overrides_the_file_and_the_file_the_code() {
    let loader = loader("[http]\nport = 2\nbind = '::'", &[("PORT", "3"), ("BIND", " ")]);
    let config = loader.set("http.port", 1).set("node.name", "a").load().expect("valid");
    for settings in [&**config.framework(), &SETTINGS.read(config.variables())] {
        let http = &settings.http;
        let name = &settings.node.name;
        assert_eq!((http.port.get(), http.bind.get()), (Ok(Some(3)), Ok("::".parse().ok())));
        assert_eq!(http.bind.origin(), Some(&Origin::File("catga.toml".into(), 3)));
        assert_eq!((name.get(), name.origin()), (Ok(Some("a".into())), Some(&Origin::Code)));
    }
    let port = config.settings().iter().find(|it| it.path == "http.port").expect("listed");
    assert_eq!(port.origin, Some(Origin::Variable("PORT".into())));
    let line = Origin::File("catga.toml".into(), 2);
    assert_eq!(port.overridden, [(line, "2".to_owned()), (Origin::Code, "1".to_owned())]);
}

#[test]
fn a_setting_has_several_names_in_any_case() {
    for name in ["Nats__TlsCa", "NATS__TLS_CA", "CATGA__NATS__TLS_CA", "catga__nats__tlsca"] {
        let config = loader("", &[(name, "ca.pem\r\n")]).load().expect(name);
        assert_eq!(variable(&config, "Nats__TlsCa").as_deref(), Some("ca.pem"), "{name}");
    }
    assert!(loader("", &[("PORT", "1"), ("CATGA__HTTP__PORT", "1")]).load().is_ok());
    assert_eq!(
        faults(&loader("", &[("port", "1"), ("CATGA__HTTP__PORT", "2")])),
        ["CATGA__HTTP__PORT and port give `http.port` different values; remove one"]
    );
}

#[test]
fn variables_of_other_programs_are_left_alone() {
    let others = [("CATGA_PORT", "tcp://10.0.0.1:80"), ("Logging__Level", "x"), ("APP__X", "x")];
    let config = loader("", &others).load().expect("none is a setting");
    assert_eq!(variable(&config, "Logging__Level").as_deref(), Some("x"));
}

#[test]
fn all_errors_are_reported_at_once_with_their_places() {
    let text = "port = 1\n[limits]\ndeadline = 5\nreruns = -1\n[shop]\ntitle = 'x'\n[node]\ndata_dir = '~/d'";
    let variables = [("CATGA__LIMITS__DEADLNE", "5s"), ("Nats__Uri", "x"), ("DRAIN_WAIT", "30")];
    assert_eq!(
        faults(&loader(text, &variables)),
        [
            "catga.toml:8: `node.data_dir` is `~/d`: no shell expands the `~` or `$` in it: write the whole path",
            "catga.toml:3: `limits.deadline` is `5`: it must be a time with a unit up to hours, such as 500ms, 5s or 48h",
            "catga.toml:4: `limits.reruns` is `-1`: it must be a whole number from 0 to 2147483647",
            "catga.toml:1: there is no setting `port`; the nearest is `http.port`",
            "catga.toml:6: there is no setting `shop.title`; the program has not declared a section `shop`",
            "CATGA__LIMITS__DEADLNE: there is no setting `limits.deadlne`; the nearest is `limits.deadline`",
            "Nats__Uri: there is no setting `nats.uri`; the nearest is `nats.url`; if the program reads it, \
             declare it with `Loader::own_variables`",
        ]
    );
}

#[test]
fn a_file_is_read_with_a_byte_order_mark_and_must_exist_if_it_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("shop.toml");
    let loader = Config::loader().file("other.toml").variables([("CATGA_CONFIG", &path)]);
    assert!(faults(&loader)[0].starts_with(&format!("cannot read {}: ", path.display())));
    std::fs::write(&path, "\u{feff}[cluster]\r\nmembers = ['a:1', 'b:1',]\r\n").expect("written");
    let config = loader.load().expect("valid");
    assert_eq!(config.file(), Some(&*path));
    assert_eq!(variable(&config, "CLUSTER_MEMBERS").as_deref(), Some("a:1,b:1"));
}

#[test]
fn files_in_utf16_are_read_only_with_a_byte_order_mark() {
    let dir = tempfile::tempdir().expect("a directory");
    let save = |name: &str, text: &str| {
        let path = dir.path().join(name);
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&path, bytes).expect("written");
        path
    };
    let secret = save("secret", "\u{feff}hunter2\r\n");
    let text = format!("\u{feff}[cluster]\r\nsecret_file = '{}'\r\n", secret.display());
    let loader = Config::loader().variables([("CATGA_CONFIG", save("shop.toml", &text))]);
    let config = loader.load().expect("valid");
    assert_eq!(config.variables().shared_secret("CLUSTER_SECRET"), Ok(Some("hunter2".to_owned())));

    save("secret", "hunter2");
    let fault = faults(&loader).concat();
    assert!(
        fault.contains("the file of `cluster.secret_file`: it is not text in UTF-8"),
        "{fault}"
    );
}

#[test]
fn a_secret_comes_from_a_file_and_is_never_shown() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("secret").display().to_string();
    std::fs::write(&path, "hunter2\r\n").expect("written");
    let text = format!("cluster.secret = 'hunter1'\nnats.password_file = '{path}'");
    let variables = [("CLUSTER_SECRET_FILE", &*path), ("Redis__Connection", "redis://:hunter3@a")];
    let config = loader(&text, &variables).load().expect("valid");
    for name in ["CLUSTER_SECRET", "Nats__Password"] {
        assert_eq!(config.variables().shared_secret(name), Ok(Some("hunter2".to_owned())));
    }
    assert!(
        !format!("{config:?} {:?}", (config.settings(), config.framework())).contains("hunter")
    );
    for (text, variables) in [
        ("cluster.secret = hunter2", &[][..]),
        ("cluster.secret = ['hunter2']", &[]),
        ("cluster.secert = 'hunter2'", &[]),
        ("", &[("ADMIN_TOKEN_FILE", "hunter2")]),
        ("", &[("ADMIN_TOKEN", "hunter2"), ("ADMIN_TOKEN_FILE", &*path)]),
        ("", &[("ADMIN_TOKEN", " ")]),
    ] {
        let faults = faults(&loader(text, variables));
        assert!(faults.len() == 1 && !faults[0].contains("hunter"), "{faults:?}");
    }
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Shop {
    max_items: u16,
    is_open: bool,
    wait: Duration,
    tags: Vec<String>,
    mode: Option<Mode>,
    rates: BTreeMap<String, f64>,
    zones: Vec<Zone>,
    pins: Vec<Secret>,
    db_password: String,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Mode {
    Live,
    Replay { speed: u8 },
}

#[derive(Debug, PartialEq, Deserialize)]
struct Zone {
    name: String,
}

#[test]
fn a_section_has_the_types_of_its_fields_from_each_source() {
    let text = "[shop]\nmax_items = 0x10\nwait = '1m 30s'\nrates.EUR = 1\nmode.Replay.speed = 2\n\
                pins = ['hunter1']\ndb_password = 'hunter2'\n[[shop.zones]]\nname = 'a'";
    let variables = [
        ("Shop__IsOpen", "Yes"),
        ("CATGA__SHOP__TAGS", "x, y,"),
        ("CATGA__SHOP__RATES__EUR", "1.5"),
        ("CATGA__SHOP__ZONES__1__NAME", "7"),
    ];
    let config = loader(text, &variables).section::<Shop>("shop").load().expect("valid");
    let expected = Shop {
        max_items: 16,
        is_open: true,
        wait: Duration::from_secs(90),
        tags: vec!["x".into(), "y".into()],
        mode: Some(Mode::Replay { speed: 2 }),
        rates: [("EUR".into(), 1.5)].into(),
        zones: vec![Zone { name: "a".into() }, Zone { name: "7".into() }],
        pins: vec!["hunter1".into()],
        db_password: "hunter2".into(),
    };
    assert_eq!(config.section("shop"), Ok(expected));
    let listing = format!("{:?}", config.settings());
    assert!(listing.contains("1m 30s") && !listing.contains("hunter"), "{listing}");
    assert!(config.section::<Shop>("store").is_err());
    let config = loader("", &[("SHOP__MODE", "live")]).section::<Shop>("shop").load();
    assert_eq!(
        config.and_then(|it| it.section::<Shop>("shop")).map(|it| it.mode),
        Ok(Some(Mode::Live))
    );
}

#[test]
fn the_errors_of_a_section_name_the_field_and_the_origin() {
    let text =
        "[shop]\nmax_items = 70000\nwait = 5\nmode = 'dry'\npins = ['1']\n[a.zone]\nnme = 'a'";
    assert_eq!(
        faults(&loader(text, &[]).section::<Shop>("shop").section::<Zone>("a.zone")),
        [
            "catga.toml:2: `shop.max_items` is `70000`: it must be a whole number from 0 to 65535",
            "catga.toml:3: `shop.wait` is `5`: it must be a time with a unit up to hours, such as 500ms, 5s or 48h",
            "catga.toml:4: `shop.mode` is `dry`: unknown variant `dry`, expected `Live` or `Replay`",
            "`a.zone.name` is not set; set it in the file, or as CATGA__A__ZONE__NAME",
            "catga.toml:7: there is no setting `a.zone.nme`; the nearest is `a.zone.name`",
        ]
    );
}

#[test]
fn a_tool_lists_other_sections_without_their_values() {
    let config = loader("shop.pin = 'hunter2'", &[]).allow_other_sections().load().expect("valid");
    let last = config.settings().last().expect("listed");
    assert_eq!((&*last.path, last.value.as_deref()), ("shop.pin", Some("(hidden)")));
    assert_eq!(faults(&loader("limit.keys = 1", &[]).allow_other_sections()).len(), 1);
}

fn row_of_manual(setting: &AnySetting) -> String {
    let it = setting.declaration;
    let code = |text: &str| if text.is_empty() { String::new() } else { format!("`{text}`") };
    let kind = match it.kind {
        ValueKind::Text => "text",
        ValueKind::Path => "path",
        ValueKind::List => "list",
        ValueKind::Number(..) => "number",
        ValueKind::NumberOrAge => "number or age",
        ValueKind::Bytes => "bytes",
        ValueKind::Time => "time",
        ValueKind::Secret | ValueKind::Connection => "secret",
    };
    let blank = if it.is_protection || it.kind == ValueKind::Secret { ", never blank" } else { "" };
    let variable = code(if it.variable.starts_with("CATGA__") { "" } else { it.variable });
    let comma = if variable.is_empty() { "" } else { ", " };
    format!(
        "| `{}`{comma}{variable} | {kind}{blank} | {} | {} |\n",
        it.path,
        code(it.default),
        it.meaning
    )
}

#[test]
fn backups_go_to_a_path_or_to_a_bucket() {
    let read =
        |value| SETTINGS.backup.read(&crate::kind::one_variable("BACKUP_DIR", value)).dir.get();
    assert_eq!(read(" s3://backups/shop\n"), Ok(Some("s3://backups/shop".into())));
    for wrong in [
        "gs://a",
        "s3:/a",
        "s3//a",
        "S3://a",
        "s3:///a",
        "'s3://a'",
        "s3://a/$APP",
        "s3://id:hunter2@a",
    ] {
        assert!(read(wrong).is_err_and(|why| !why.to_string().contains("hunter2")), "{wrong}");
    }
}

#[test]
fn backups_are_kept_by_number_or_by_age() {
    let read = |value: &str| {
        let config = loader(&format!("backup.keep = {value}"), &[]).load().ok()?;
        let keep = &config.framework().backup.keep;
        Some((keep.get().expect("valid").map(usize::from), keep.age()))
    };
    assert_eq!(read("30"), Some((Some(30), None)));
    for (value, hours) in [("'30d'", 720), ("'30 days'", 720), ("'12h'", 12), ("'120min'", 2)] {
        assert_eq!(read(value), Some((None, Some(Duration::from_hours(hours)))), "{value}");
    }
    for wrong in ["0", "1.5", "'0d'", "'0s'", "'-1d'", "'d'", "'6m'", "'99999999999d'"] {
        assert_eq!(read(wrong), None, "{wrong}");
    }
}

#[test]
fn the_manual_has_the_table_of_the_declarations() {
    const HEAD: &str = "| setting, variable | type | default | meaning |\n|---|---|---|---|\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let manual = std::fs::read_to_string(path).expect("the manual is readable");
    let (before, rest) = manual.split_once(HEAD).expect("the manual has the head of the table");
    let after = rest.split_inclusive('\n').skip_while(|line| line.starts_with('|'));
    let rows: String = SETTINGS.all().into_iter().map(row_of_manual).collect();
    let current = format!("{before}{HEAD}{rows}{}", after.collect::<String>());
    if std::env::var_os("UPDATE_MANUAL").is_some() {
        return std::fs::write(path, current).expect("the manual is writable");
    }
    assert!(
        manual == current,
        "the table is outdated: run `UPDATE_MANUAL=1 cargo xtask test config`"
    );
}

#[test]
fn each_default_is_a_valid_value() {
    let defaults = SETTINGS.all().into_iter().filter(|it| !it.declaration.default.is_empty());
    let loader =
        defaults.fold(loader("", &[]), |all, it| all.set(it.path(), it.declaration.default));
    loader.load().expect("valid");
}

#[test]
fn keys_of_a_map_have_their_type_and_a_higher_source_chooses_the_variant() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Store {
        Memory,
        Disk { dir: String },
        Remote { url: String },
    }
    #[derive(Deserialize)]
    struct Depot {
        ports: BTreeMap<u16, String>,
        store: Store,
    }
    let text = "[depot.ports]\n80 = 'web'\n[depot.store.disk]\ndir = 'd'";
    for (variable, store) in [
        (("OTHER", ""), Store::Disk { dir: "d".into() }),
        (("CATGA__DEPOT__STORE", "memory"), Store::Memory),
        (("CATGA__DEPOT__STORE__REMOTE__URL", "u"), Store::Remote { url: "u".into() }),
    ] {
        let config = loader(text, &[variable]).section::<Depot>("depot").load().expect("valid");
        let depot: Depot = config.section("depot").expect("it is declared");
        assert_eq!((depot.ports[&80].as_str(), depot.store), ("web", store));
    }
}

#[test]
fn an_empty_list_in_the_file_is_a_value_and_a_blank_variable_is_none() {
    let config = loader("[http]\ncors_origins = []", &[("TRUSTED_PROXIES", " ")]).load();
    let config = config.expect("valid");
    assert!(config.variables().contains("CORS_ORIGINS"));
    assert!(!config.variables().contains("TRUSTED_PROXIES"));
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Pool {
    label: String,
    max_size: u16,
    is_lazy: bool,
    wait: Duration,
    ports: Vec<u16>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "kind")]
enum Cache {
    Disk { ratio: f64 },
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Bank {
    #[serde(flatten)]
    pool: Pool,
    cache: Option<Cache>,
}

#[test]
fn flattened_structs_and_tagged_enums_have_the_types_of_their_fields() {
    let text = "[bank]\nwait = '5s'\ncache = { kind = 'Disk', ratio = 1.0 }";
    let variables = [
        ("BANK__LABEL", "1"),
        ("BANK__MAX_SIZE", "1"),
        ("BANK__IS_LAZY", "1"),
        ("BANK__PORTS", "80"),
        ("BANK__CACHE__RATIO", "0.5"),
    ];
    let config = loader(text, &variables).section::<Bank>("bank").load().expect("valid");
    let wait = Duration::from_secs(5);
    let pool = Pool { label: "1".into(), max_size: 1, is_lazy: true, wait, ports: vec![80] };
    assert_eq!(config.section("bank"), Ok(Bank { pool, cache: Some(Cache::Disk { ratio: 0.5 }) }));
    assert!(config.warnings().is_empty(), "{:?}", config.warnings());
    let faults = faults(&loader("", &[("BANK__MAX_SIZE", "many")]).section::<Bank>("bank"));
    assert!(faults.len() == 1 && faults[0].starts_with("BANK__MAX_SIZE: "), "{faults:?}");
}

#[test]
fn values_and_tables_that_a_section_ignores_are_warnings() {
    let text = "[bank]\nlable = 'a'\nwait = '1s'\n[bank.cache]\n[shop]";
    let loader = loader(text, &[("Bank__MaxSize", "2")]).section::<Bank>("bank");
    let config = loader.section::<Shop>("shop").load().expect("valid");
    let starts = config.warnings().iter().filter_map(|it| it.split([';', ',']).next());
    assert_eq!(
        starts.collect::<Vec<_>>(),
        [
            "catga.toml:4: `bank.cache` is empty",
            "catga.toml:2: `bank.lable` has no effect",
            "Bank__MaxSize: `bank.maxsize` has no effect",
        ]
    );
}

#[test]
fn a_tuple_rejects_further_items() {
    let pair = |text| loader(text, &[]).section::<BTreeMap<String, [u8; 2]>>("pairs");
    assert!(pair("pairs.a = [1, 2]").load().is_ok());
    assert_eq!(
        faults(&pair("pairs.a = [1, 2, 3]")),
        ["catga.toml:1: `pairs.a` is `1,2,3`: it must have 2 items, and has 3"]
    );
}

#[test]
fn a_file_with_a_similar_name_is_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(crate::loader::misnamed_file(dir.path()), None);
    std::fs::write(dir.path().join("catga.toml.txt"), "").expect("written");
    let warning = crate::loader::misnamed_file(dir.path()).expect("a warning");
    assert!(warning.contains("catga.toml.txt is not read"), "{warning}");
}
