//! Programs that use the launcher in other ways than the order service.

use std::cell::Cell;
use std::ffi::OsString;
use std::process::ExitCode;

use catga::config::{ConfigError, SETTINGS};
use catga::host::{MachineCheck, Severity};
use catga::http::{ApiKeys, Principal};
use catga::{Config, Routes};
use clap::{Arg, Command};

use super::Launcher;
use super::members::Members;
use super::options::Options;
use super::runner::{disk_errors, forwarded, status_access, warnings};
use super::settings::{Settings, load, own_variables};
use crate::StatusAccess;

fn launcher(arguments: &[&str]) -> Launcher {
    let command = Options::command_with("shop", |command| command).expect("no own options");
    let matches = command.clone().try_get_matches_from(arguments).expect("valid arguments");
    Launcher::from_matches("shop", "shop", command, &matches)
}

fn config(text: &str, variables: &[(&str, &str)]) -> Config {
    by_launcher(text, variables).expect("valid settings")
}

fn by_launcher(text: &str, variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let all = variables.iter().map(|&(name, value)| (name.to_owned(), OsString::from(value)));
    let mut shop = launcher(&["shop"]).application;
    // `each_setting_arrives_in_each_spelling` gives this value to `CLUSTER_ID`.
    shop.cluster_id = "7";
    load(&shop, &Config::loader().text(text), own_variables(all.collect(), false)).config
}

/// The error with which a node refuses `variables`. Checks that `config show` agrees.
fn refusal(variables: &[(&str, &str)]) -> Option<String> {
    let mut shop = launcher(&["shop", "config", "show"]);
    shop.application
        .overrides
        .extend(variables.iter().map(|&(name, value)| (name.into(), value.into())));
    let error = Settings::read(&shop.application, false, None).err();
    assert_eq!(shop.run() == ExitCode::SUCCESS, error.is_none(), "{variables:?}");
    error.map(|error| error.to_string())
}

fn by_loader(text: &str, variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
    Config::loader().text(text).variables(variables.iter().copied()).load()
}

/// The names of the variables for the setting at `path`, which declares `variable`.
fn spellings(path: &str, variable: &str) -> Vec<String> {
    let capital = |word: &str| word[..1].to_uppercase() + &word[1..];
    let pascal: Vec<String> =
        path.split('.').map(|name| name.split('_').map(capital).collect()).collect();
    let mut names = vec![variable.to_owned(), variable.to_lowercase()];
    for nested in [path.replace('.', "__").to_uppercase(), pascal.join("__")] {
        names.push(format!("CATGA__{nested}"));
        names.extend(path.contains('.').then_some(nested));
    }
    names
}

#[test]
fn each_setting_arrives_in_each_spelling() {
    // Each kind of setting takes one of these.
    let values = [
        "7",
        "7s",
        "7000000",
        "true",
        "redis",
        "127.0.0.7",
        "https://t.example/{trace}",
        "a=https://a.example",
    ];
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("secret").display().to_string();
    for (index, setting) in SETTINGS.all().into_iter().enumerate() {
        let path = setting.path();
        let variable = setting.variable();
        let line = |value: &str| format!("{path} = '{value}'");
        let value = values.into_iter().find(|it| by_loader(&line(it), &[]).is_ok()).expect(path);
        let check = |text: &str, variables: &[(&str, &str)]| {
            for read in [by_loader, by_launcher] {
                let config = read(text, variables).expect(path);
                assert!(config.framework().all()[index].is_set(), "{text}{variables:?}");
                assert_eq!(config.variables().text(variable).expect(path).as_deref(), Some(value));
            }
        };
        check(&line(value), &[]);
        std::fs::write(&file, value).expect("written");
        let is_secret = by_loader(&format!("{path}_file = '{file}'"), &[]).is_ok();
        for name in spellings(path, variable) {
            check("", &[(&name, value)]);
            if is_secret {
                check("", &[(&format!("{name}_FILE"), &file)]);
            }
        }
    }
}

#[test]
fn another_id_of_the_cluster_is_refused_unless_it_may_be_of_the_platform() {
    for name in spellings("cluster.id", "CLUSTER_ID") {
        let on_servers = refusal(&[(&name, "other"), ("Journal__In", "redis")]);
        assert!(on_servers.is_some_and(|error| error.contains(&name)), "{name}");
        assert_eq!(refusal(&[(&name, "other")]).is_some(), name.contains("__"), "{name}");
        assert_eq!(refusal(&[(&name, "shop")]), None);
    }
}

#[test]
fn unknown_variables_of_servers_are_errors_only_with_a_journal_on_servers() {
    for unknown in [("Redis__Url", "cache"), ("Journal__Title", "News")] {
        assert_eq!(refusal(&[unknown]), None);
        assert!(refusal(&[unknown, ("Journal__In", "redis")]).is_some());
        assert!(by_launcher("journal.in = 'redis'", &[unknown]).is_err());
    }
}

#[test]
fn a_misnamed_setting_of_the_journal_is_refused() {
    for (name, value) in [
        ("Journal__Inn", "postgres"),
        ("Journal__Inn", "pg"),
        ("Journal__Store", "Postgres"),
        ("JOURNAL__CONNECTION", "postgres://db.example/shop"),
        ("Journal__SagaIdSlat", "7"),
    ] {
        assert!(refusal(&[(name, value)]).is_some_and(|error| error.contains(name)), "{name}");
    }
}

#[test]
fn variables_of_other_programs_are_ignored_unless_the_journal_is_on_servers() {
    for name in ["CLUSTER_ID", "Journal__Title"] {
        let mut shop = launcher(&["shop"]).application;
        shop.overrides.push((name.into(), "other".into()));
        shop.overrides.push(("Journal__SagaIdSalt".into(), "7".into()));
        let settings = Settings::read(&shop, false, None).expect(name);
        assert!(settings.config.framework().journal.saga_id_salt.is_set());

        shop.overrides.push(("Journal__In".into(), "redis".into()));
        let error = Settings::read(&shop, false, None).err().expect(name);
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn the_status_of_routes_with_callers_is_read_as_an_operator() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("keys.toml");
    ApiKeys::add(&keys, &Principal::new("ann")).expect("it is added");
    let routes = move || Routes::new("Shop").callers(ApiKeys::in_file(&keys).expect("keys"));
    let shop = launcher(&["shop"]).routes(routes);
    let settings = Settings::check(&shop.application, config("", &[])).expect("they fit");
    assert!(matches!(status_access(&settings), StatusAccess::Operator(_)));
    assert!(settings.serves_callers() && !settings.has_callers());
}

#[test]
fn settings_are_checked_against_the_routes_that_are_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("keys.toml");
    ApiKeys::add(&keys, &Principal::new("ann")).expect("it is added");
    let shop = launcher(&["shop"])
        .routes(|| unreachable!("these routes are not served"))
        .routes_of_callers(|| Routes::new("Shop"));
    let text = format!("http.api_keys.file = '{}'", keys.display());
    Settings::check(&shop.application, config(&text, &[])).expect("they fit");
}

#[test]
fn the_doctor_names_the_keys_without_a_tenant() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("keys.toml");
    let shop = launcher(&["shop"]).routes_of_callers(|| Routes::new("Shop"));
    let text = format!("http.api_keys.file = '{}'", keys.display());
    let checks_with = |caller: Principal| {
        ApiKeys::add(&keys, &caller).expect("it is added");
        let settings = Settings::check(&shop.application, config(&text, &[])).expect("they fit");
        format!("{:?}", super::doctor::check_server(&shop.application, &settings))
    };
    assert_eq!(checks_with(Principal::new("ann")), "[]");
    let checks = checks_with(Principal::new("bob").with_tenant("acme"));
    assert!(checks.contains("ann") && !checks.contains("bob"), "{checks}");
}

#[test]
fn values_are_forwarded_even_if_they_look_like_options() {
    let arguments = ["--with-parent", "--", "--with-parent"].map(OsString::from);
    assert_eq!(forwarded(arguments.into_iter()), ["--", "--with-parent"]);
}

#[test]
fn reserved_names_are_rejected() {
    let error = |add: fn(Command) -> Command| Options::command_with("shop", add).err();
    for (error, name) in [
        (error(|it| it.arg(Arg::new("port").long("bank-port"))), "`--port`"),
        (error(|it| it.arg(Arg::new("count").long("nodes"))), "`--nodes`"),
        (error(|it| it.arg(Arg::new("secure").long("secure").alias("tls"))), "`--tls`"),
        (error(|it| it.subcommand(Command::new("doctor"))), "`doctor`"),
    ] {
        assert!(error.is_some_and(|error| error.contains(name)), "{name}");
    }
    assert_eq!(error(|it| it.arg(Arg::new("bank").long("bank"))), None);
}

#[test]
fn a_command_runs_in_place_of_the_task() {
    let dir = tempfile::tempdir().expect("a directory");
    let has_run = Cell::new(false);
    let shop = launcher(&["shop", "verify", dir.path().to_str().expect("Unicode")]);
    let _code = shop.run_instead(async |_, _| {
        has_run.set(true);
        Ok(ExitCode::SUCCESS)
    });
    assert!(!has_run.get());
}

#[test]
fn keys_max_counts_unless_the_setting_has_a_value() {
    let name = Config::variable_of("limits.keys").expect("a setting");
    for (value, expected) in [("", "5000000"), (" ", "5000000"), ("7000", "7000")] {
        let config = config("", &[("KEYS_MAX", "5000000"), ("CATGA__LIMITS__KEYS", value)]);
        assert_eq!(config.variables().text(name).expect("text").as_deref(), Some(expected));
    }
}

#[test]
fn doctor_finds_an_invalid_route_path() {
    use catga::enrolment::CreateJoinToken;

    for (path, is_valid) in [("/tokens", true), ("tokens", false)] {
        let routes =
            move || Routes::new("Shop").route(path, catga::http::post::<CreateJoinToken>());
        let shop = launcher(&["shop"]).routes(routes);
        let settings = Settings::check(&shop.application, config("", &[])).expect("they fit");
        let errors = super::doctor::check_server(&shop.application, &settings);
        assert_eq!(errors.is_empty(), is_valid, "{errors:?}");
    }
}

#[test]
fn the_runner_reports_problems_of_the_machine_and_the_settings() {
    let checks = [
        MachineCheck::new("clock", Severity::Good, "noon"),
        MachineCheck::new("log", Severity::Warning, "lost"),
        MachineCheck::new("open files", Severity::Warning, "few"),
        MachineCheck::new("room", Severity::Error, "full"),
    ];
    assert_eq!(disk_errors(&checks), "\nroom: full");
    assert_eq!(warnings(&checks[..2], "WARN catga_raft: no leader\n"), "");
    let line = "WARN catga::logging: ignoring LOG_FORMAT";
    assert_eq!(warnings(&checks[..3], line), format!("warning: open files: few\n\n{line}\n\n"));
}

#[test]
fn the_options_of_a_local_cluster_do_not_reach_a_network() {
    let quick = |it: catga::Cluster| it.election_timeout(std::time::Duration::from_millis(123));
    let application = launcher(&["shop"]).local_cluster(quick).application;
    for (host, text, is_local) in [
        ("localhost", "", true),
        ("localhost", "cluster.address = 'http://localhost:1'", false),
        ("shop.example", "", false),
    ] {
        let members = Members::parse(&[1, 2, 3].map(|port| format!("http://{host}:{port}")));
        let member = members.and_then(|it| it.find(Some("node1"), None)).expect("a member");
        let cluster = member.cluster(&application, catga::DataDir::new("data"), &config(text, &[]));
        assert_eq!(
            format!("{:?}", cluster.expect("valid")).contains("123ms"),
            is_local,
            "{host} {text}"
        );
    }
}

#[test]
fn the_setup_gets_the_section_of_the_program_and_runs_only_where_services_are_needed() {
    #[derive(serde::Deserialize)]
    struct Shop {
        database: String,
    }
    let run = |arguments: &[&str], text: &str| {
        let (connect, connected) = std::sync::mpsc::channel();
        let code = launcher(arguments)
            .configured(Config::loader().section::<Shop>("shop").text(text))
            .setup(async move |config, _, _| {
                tokio::task::yield_now().await;
                connect.send(config.section::<Shop>("shop")?.database)?;
                Err("the database is down".into())
            })
            .run();
        (code == ExitCode::SUCCESS, connected.try_recv().ok())
    };
    let valid = "shop.database = 'orders'";
    let misspelled = "shop.databse = 'orders'";
    for arguments in [&["shop", "--nodes", "1", "--memory"][..], &["shop", "sagas", "check"]] {
        assert_eq!(run(arguments, valid), (false, Some("orders".to_owned())));
        assert_eq!(run(arguments, misspelled), (false, None));
    }
    assert_eq!(run(&["shop", "config", "show"], valid), (true, None));
    assert_eq!(run(&["shop", "config", "show"], misspelled), (false, None));
}
