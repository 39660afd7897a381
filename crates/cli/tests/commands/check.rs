//! `check`: whether a release can run on a backup, a stopped node or a running one.

mod tickets;
mod verdicts;
mod wallets;

use std::error::Error;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::{env, fs};

use catga::Routes;
use catga::prelude::*;
use catga::tables::{TableBackend, TableError, TableFuture, TablePlace, TableStore};
use catga::tools::check_release;
use serde_json::{Value, json};

use self::wallets::{Fill, first, renamed, without_event};
use crate::saga_commands::contents;
use crate::{TOKEN, catga, serve};

/// A node of the first release, with two events and two waiting jobs, and a backup of it.
async fn filled_node(dir: &Path) -> Result<Node, Box<dyn Error>> {
    let node = first::builder().data_dir(dir.join("data")).start().await?;
    for wallet in [1, 2] {
        node.send(Fill { wallet }).await?;
    }
    node.backup(dir.join("backups")).await?;
    Ok(node)
}

/// Runs `catga check` for a plain program, which is the beginning of the test below.
fn check_program(release: &str, arguments: &[&str], dir: &Path) -> Output {
    let test = "check::a_plain_program_is_checked_on_a_backup_and_on_a_running_node";
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    command.env_clear().env("ADMIN_TOKEN", TOKEN).env("RELEASE", release).current_dir(dir);
    command.arg("check").args(arguments).arg("--").arg(env::current_exe().expect("a path"));
    command.args(["--exact", test]).output().expect("it runs")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_program_is_checked_on_a_backup_and_on_a_running_node() -> Result<(), Box<dyn Error>>
{
    if let Ok(release) = env::var("RELEASE") {
        let builder = if release == "first" { first::builder() } else { renamed::builder() };
        builder.data_dir("production").start().await?;
        panic!("the start has returned");
    }

    let dir = tempfile::tempdir()?;
    let node = filled_node(dir.path()).await?;
    node.send(Fill { wallet: 3 }).await?;
    let url = serve(&node, Routes::new("Wallets")).await;
    let position = node.position();
    let backups = contents(&dir.path().join("backups"));

    for (source, events) in [(&["backups"][..], 2), (&["--url", url][..], 3)] {
        let passed = check_program("first", &[source, &["-o", "json"]].concat(), dir.path());
        assert!(passed.status.success(), "{passed:?}");
        let report: Value = serde_json::from_slice(&passed.stdout)?;
        let counts =
            json!([report["passes"], report["events"], report["jobs"], report["warnings"]]);
        assert_eq!(counts, json!([true, events, events, []]));

        let failed = check_program("renamed", source, dir.path());
        assert_eq!(failed.status.code(), Some(1), "{failed:?}");
        let text = String::from_utf8(failed.stdout)?;
        for (label, advice) in [
            ("REFUSED", "rename = \"bonus\""),
            ("UNREADABLE", "rename = \"bonus\""),
            ("STUCK", "wallet.remind"),
        ] {
            let is_told = text.lines().any(|line| line.starts_with(label) && line.contains(advice));
            assert!(is_told, "{label}: {text}");
        }
    }

    assert_eq!(node.position(), position);
    assert!(node.health().findings.is_empty(), "{:?}", node.health());
    assert!(contents(&dir.path().join("backups")) == backups, "a backup has changed");
    assert!(!dir.path().join("production").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_that_was_not_made_fails() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let in_memory = Catga::builder().start().await?;
    let url = serve(&in_memory, Routes::new("Wallets")).await;
    let own_binary = env!("CARGO_BIN_EXE_catga");
    for (output, why) in [
        (catga(&["check", "backups"], dir.path()), "name your program"),
        (
            catga(&["check", "backups", "--", own_binary, "sql"], dir.path()),
            "before it started a node",
        ),
        (check_program("first", &["missing"], dir.path()), "no such directory"),
        (check_program("first", &["--url", url], dir.path()), "the node cannot make a backup"),
    ] {
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_its_aggregate_does_not_fold_is_listed() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    filled_node(dir.path()).await?.shutdown().await;
    let data = dir.path().join("data");
    let before = contents(&data);

    let check = check_release(without_event::builder(), &data, None, dir.path().join("1")).await?;
    let unreadable = check.unreadable.iter().map(|events| (&*events.event, events.count));
    assert_eq!(Vec::from_iter(unreadable), [("wallet.filled", 2)]);

    let retired = without_event::builder().retired_event("wallet.filled");
    let check = check_release(retired, &data, None, dir.path().join("2")).await?;
    assert_eq!((check.refusals, check.unreadable), (vec![], vec![]));
    assert!(contents(&data) == before, "a file has changed");
    Ok(())
}

/// The database of production. Another schema has made its rows of the journal with this incarnation.
#[derive(Debug)]
struct Production(Option<u64>);

impl TableBackend for Production {
    fn open(&self, _place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        std::process::abort()
    }

    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        let has_other_schema = self.0 == Some(place.incarnation);
        Box::pin(async move {
            if has_other_schema { Err(TableError::OtherSchema) } else { Ok(Vec::new()) }
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_only_reads_an_outside_table_and_runs_no_subscriber() -> Result<(), Box<dyn Error>>
{
    let dir = tempfile::tempdir()?;
    let node = filled_node(dir.path()).await?;
    let incarnation = node.position().incarnation;
    node.shutdown().await;
    let backups = dir.path().join("backups");
    let release = |database: Production| {
        first::builder()
            .tables(database)
            .service(|wiring| first::Mails(wiring.table()))
            .backup_every(std::time::Duration::from_secs(1), dir.path().join("scheduled"))
    };

    let check =
        check_release(release(Production(None)), &backups, None, dir.path().join("1")).await?;
    assert!(check.passes(), "{check:?}");
    assert!(check.warnings[0].contains("`fillings` were not checked"), "{check:?}");
    assert!(fs::metadata(dir.path().join("scheduled")).is_err());

    let changed = release(Production(Some(incarnation)));
    let check = check_release(changed, &backups, None, dir.path().join("2")).await?;
    assert!(check.refusals.concat().contains("raise its version"), "{check:?}");
    Ok(())
}
