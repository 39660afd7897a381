//! A program in a process of its own, with settings that were meant for it and that it does not read.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use catga::prelude::*;
use catga::status::Survives;
use catga_http::{Routes, Server};

/// Makes the test below the program.
const IS_PROGRAM: &str = "TEST_IS_PROGRAM";

/// Makes the program read the configuration.
const CONFIGURED: (&str, &str) = ("TEST_IS_CONFIGURED", "1");

/// Makes the program build routers, as one that serves them itself.
const MOUNTS: (&str, &str) = ("TEST_MOUNTS", "1");

/// Makes the program accept no journal in memory, as by default.
const KEEPS_ORDERS: (&str, &str) = ("TEST_KEEPS_ORDERS", "1");

/// Starts and stops a server without callers in `dir`, and returns its log.
fn run_in(dir: &Path, variables: &[(&str, &str)]) -> String {
    let mut command = Command::new(env::current_exe().expect("the test has a path"));
    command.args(["--exact", "unread_settings::an_unread_file_stops_the_server"]).current_dir(dir);
    command.env_clear().env(IS_PROGRAM, "1").envs(variables.iter().copied());
    String::from_utf8(command.output().expect("it runs").stderr).expect("UTF-8")
}

async fn program() {
    let _logging = catga::logging::start().expect("it is the only subscriber");
    let mut builder = Catga::builder();
    if env::var_os(KEEPS_ORDERS.0).is_none() {
        builder = builder.durability_min(Survives::Nothing);
    }
    if env::var_os(CONFIGURED.0).is_some() {
        match Config::load() {
            Ok(config) => builder = builder.config(&config),
            Err(error) => return tracing::error!("{error}"),
        }
    }
    let node = match builder.start().await {
        Ok(node) => node,
        Err(error) => return tracing::error!("{error}"),
    };
    if env::var_os(MOUNTS.0).is_some() {
        let nested = Routes::new("").into_router(node.clone());
        let merged = Routes::new("").merge_into(axum::Router::new(), node);
        for router in [nested, merged] {
            match router {
                Ok(_) => tracing::info!("serving"),
                Err(error) => tracing::error!("{error}"),
            }
        }
        return;
    }
    let server = Server::new(node, Routes::new("")).listen(([127, 0, 0, 1], 0).into());
    if let Err(error) = server.grace(std::time::Duration::ZERO).drain_on(async {}).run().await {
        tracing::error!("{error}");
    }
}

#[tokio::test]
async fn an_unread_file_stops_the_server() {
    if env::var_os(IS_PROGRAM).is_some() {
        return program().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(dir.path(), &[("HTTP_API_KEYS_URL", "of another program")]);
    assert!(log.contains("serving"), "{log}");
    for name in ["CATGA_CONFIG", "\u{feff}CATGA_CONFIG"] {
        assert_unread(&run_in(dir.path(), &[(name, "shop.toml")]), name);
    }
    fs::write(dir.path().join("catga.toml"), "").expect("written");
    assert_unread(&run_in(dir.path(), &[]), "catga.toml");
    let log = run_in(dir.path(), &[CONFIGURED]);
    assert!(log.contains("serving"), "{log}");
}

#[test]
fn a_program_that_serves_the_router_itself_gets_none_with_unread_settings() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(dir.path(), &[MOUNTS]);
    assert_eq!(log.matches("serving").count(), 2, "{log}");

    let keys = "CATGA__HTTP__API_KEYS__FILE";
    let log = run_in(dir.path(), &[MOUNTS, (keys, "keys.toml")]);
    assert!(log.contains(&format!("{keys} has no effect")) && !log.contains("serving"), "{log}");

    fs::write(dir.path().join("catga.toml"), "").expect("written");
    assert_unread(&run_in(dir.path(), &[MOUNTS]), "catga.toml");
    let log = run_in(dir.path(), &[MOUNTS, CONFIGURED]);
    assert_eq!(log.matches("serving").count(), 2, "{log}");
}

#[test]
fn a_deployment_without_a_data_directory_does_not_serve() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(dir.path(), &[KEEPS_ORDERS, CONFIGURED]);
    assert!(log.contains("DATA_DIR") && log.contains("DURABILITY_MIN=nothing"), "{log}");
    assert!(!log.contains("serving"), "{log}");
    let log = run_in(dir.path(), &[KEEPS_ORDERS, CONFIGURED, ("DURABILITY_MIN", "nothing")]);
    assert!(log.contains("serving"), "{log}");
    let log = run_in(dir.path(), &[KEEPS_ORDERS, CONFIGURED, ("DURABILITY_MIN", "some")]);
    assert!(log.contains("it must be nothing, process-end") && !log.contains("serving"), "{log}");
}

#[test]
fn a_misspelled_directory_of_backups_stops_a_server_without_a_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(dir.path(), &[("BACKUPDIR", "backups")]);
    assert!(log.contains("name it BACKUP_DIR") && !log.contains("serving"), "{log}");
}

#[test]
fn a_replica_with_a_secret_and_no_members_begins_no_journal_of_its_own() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ("CLUSTER_SECRET", "known to all of its members");
    let log = run_in(dir.path(), &[CONFIGURED, ("DATA_DIR", "data"), secret]);
    assert!(log.contains("set CLUSTER_MEMBERS") && !log.contains("serving"), "{log}");
}

#[track_caller]
fn assert_unread(log: &str, names: &str) {
    let error = format!("does not apply {names}: add `.config(&Config::load()?)`");
    assert!(log.contains(&error) && !log.contains("serving"), "{log}");
}

#[test]
fn an_unread_or_blank_variable_of_callers_stops_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in [
        "CATGA__HTTP__TOKENS__ISSUER",
        "catga_http_api_keys_file",
        "Http__ApiKeys__File",
        "Http__ApiKeysFile",
    ] {
        for (value, why) in [("x", "has no effect"), ("", "is blank"), (" \r\n", "is blank")] {
            let log = run_in(dir.path(), &[(name, value)]);
            assert!(log.contains(&format!("{name} {why}")) && !log.contains("serving"), "{log}");
        }
    }
}

#[test]
fn a_byte_order_mark_or_blanks_before_a_name_do_not_open_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = "CATGA__HTTP__API_KEYS__FILE";
    for (name, mode) in [(keys, &[][..]), (keys, &[CONFIGURED]), ("CATGA_CONFIG", &[CONFIGURED])] {
        for name in [format!("\u{feff}{name}"), format!("  {name}")] {
            let log = run_in(dir.path(), &[mode, &[(&*name, "a.toml")]].concat());
            assert!(log.contains("has a byte-order mark") && !log.contains("serving"), "{log}");
        }
    }
    let log = run_in(dir.path(), &[("\u{feff}ADMIN_TOKEN", "hunter2")]);
    assert!(log.contains("remove the byte-order mark") && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_program_with_a_configuration_names_the_right_spelling() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(dir.path(), &[CONFIGURED, ("CATGA_HTTP_TOKENS_KEYS_URL", "x")]);
    assert!(log.contains("name it CATGA__HTTP__TOKENS__KEYS_URL."), "{log}");
    assert!(!log.contains(".config(") && !log.contains("serving"), "{log}");
    let log = run_in(dir.path(), &[CONFIGURED, ("HTTP_TOKENS_ISSUER", "x")]);
    assert!(log.contains("is it CATGA__HTTP__TOKENS__ISSUER?") && log.contains("serving"), "{log}");
    let log = run_in(dir.path(), &[CONFIGURED, ("CATGA_CONFG", "shop.toml")]);
    assert!(log.contains("CATGA_CONFG has no effect") && !log.contains("serving"), "{log}");
}

#[test]
fn similar_variables_of_the_program_do_not_stop_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ("CATGA_HTTP_API_KEY_SECRET", "x");
    for variables in [&[("Http__TokenSecret", "x")][..], &[secret], &[secret, CONFIGURED]] {
        let log = run_in(dir.path(), variables);
        assert!(log.contains("serving"), "{variables:?}: {log}");
    }
}

#[test]
fn an_unread_variable_of_the_backend_stops_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = ("DATA_DIR", "elsewhere");
    let log = run_in(dir.path(), &[data, ("CLUSTER_MEMBERS", "http://localhost:1")]);
    assert_unread(&log, "DATA_DIR, CLUSTER_MEMBERS");
    let log = run_in(dir.path(), &[data, CONFIGURED]);
    assert!(log.contains("serving"), "{log}");
}

#[test]
fn an_unread_choice_of_the_journal_stops_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["Journal__In", "JOURNAL__IN", "CATGA__JOURNAL__IN"] {
        assert_unread(&run_in(dir.path(), &[(name, "postgres")]), name);
    }
}

#[test]
fn other_unread_variables_of_settings_stop_the_server() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, value) in [("CATGA__LIMITS__RERUNS", "3"), ("Node__DataDir", "elsewhere")] {
        assert_unread(&run_in(dir.path(), &[(name, value)]), name);
    }
    let log = run_in(dir.path(), &[("Nats__User", "app"), ("Journal__In", "")]);
    assert!(log.contains("serving") && !log.contains("Nats__User"), "{log}");
}

#[test]
fn a_setting_of_an_unused_component_is_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = run_in(
        dir.path(),
        &[CONFIGURED, ("Traces__Endpoint", "http://collector.invalid"), ("Nats__Replicas", "3")],
    );
    assert!(
        log.contains("`traces.endpoint` has no effect") && log.contains("nats.replicas"),
        "{log}"
    );
}
