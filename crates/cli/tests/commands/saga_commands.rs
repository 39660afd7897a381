//! The commands for sagas, sends, schedules, leases and subscribers.

pub(crate) mod billing;
mod letters;
mod sends;
mod subscribers;

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::Ordering::Relaxed;

use catga::prelude::*;
use catga::tools::{Which, check_sagas, restore};
use catga_cli::Program;
use clap::Parser;
use serde_json::json;

use self::billing::{Bill, Billing, Pay, Served};
use crate::WAIT;

const PAUSED: &str = "sagas list --state paused";

#[tokio::test(flavor = "multi_thread")]
async fn a_saga_is_shown_cancelled_and_repaired() {
    let node = Served::start(Billing::default().builder()).await;
    let key = "a/%2F?\u{1b}\u{9b}\n";
    let saga = format!("order.place {key} --principal a&b/c");
    node.place(key, "a&b/c");
    node.place("b", "");
    node.lists(PAUSED, 2).await;
    node.prints("sagas list", r"a/%2F?\u001b\u009b\u000a");
    node.prints("sagas list --state stuck", "no stuck sagas");
    node.fails("sagas list --state asleep", "`paused`");
    let first = node.json("sagas list --limit 1");
    assert_eq!(first["items"][0]["key"], key);
    node.prints("sagas list --limit 1", "--from order.place/b");
    assert_eq!(node.json("sagas list --from order.place/b")["items"][0]["key"], "b");
    node.prints(&format!("sagas show {saga}"), "price.note");
    node.fails(&format!("sagas show order.place {key}"), "needs `--principal`");

    node.prints(&format!("sagas cancel {saga} --reason a&b"), "recorded `cancel`");
    node.prints("sagas skip order.place b", "recorded `skip`");
    node.lists("sagas list --state stuck", 2).await;
    node.prints(&format!("sagas show {saga}"), "cancelled: a&b");
    node.fails(&format!("sagas replace {saga} --with bank.pay --json {{}}"), "amount");
    node.prints(
        &format!(r#"sagas replace {saga} --with bank.pay --json {{"amount":0}}"#),
        "recorded",
    );
    node.prints("sagas skip order.place b", "recorded");
    node.lists("sagas list", 0).await;
    for (saga, state) in [(&*saga, "done"), ("order.place b", "skipped")] {
        assert_eq!(
            node.json(&format!("sagas show {saga}"))["steps"][0]["compensationState"],
            state
        );
    }
    node.fails("sagas retry order.place b", "neither paused nor stuck");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_paused_sagas_of_a_command_are_repaired() {
    let billing = Billing::default();
    let node = Served::start(billing.builder()).await;
    // More than a page.
    (0..101).for_each(|key| node.place(&key.to_string(), "ann"));
    node.place("0", "bob");
    let paused = format!("{PAUSED} --limit 1000");
    node.lists(&paused, 102).await;
    node.fails("sagas retry order.place", "<KEY>");
    node.fails("sagas retry order --all-paused", "no paused saga of `order`");
    node.fails("sagas accept order.place --all-paused", "0 of 102");
    billing.is_bank_up.store(true, Relaxed);
    let retried = node.json("sagas retry order.place --all-paused --principal ann");
    assert_eq!(retried, json!({"recorded": 101, "rejected": []}));
    node.lists("sagas list", 1).await;

    billing.price.store(1, Relaxed);
    node.prints("sagas retry order.place 0 --principal bob", "recorded");
    node.lists(PAUSED, 1).await;
    node.prints("sagas accept order.place --all-paused", "1 of 1");
    node.lists("sagas list", 0).await;
    assert_eq!(billing.payments.load(Relaxed), 102);
}

#[tokio::test(flavor = "multi_thread")]
async fn sagas_are_found_by_key_and_repaired_by_group_or_at_a_version() {
    let billing = Billing::default();
    let node = Served::start(billing.builder()).await;
    ["-a", "-b", ".."].into_iter().for_each(|key| node.place(key, ""));
    node.lists(PAUSED, 3).await;
    node.lists("sagas list --command order.place --key -", 2).await;
    let columns = |line| {
        let table = node.run(line).expect(line);
        Vec::from_iter(table.lines().next().expect("a head").split_whitespace()).join(" ")
    };
    let of_open = "command key principal state began reason awaits outcome lastError";
    assert_eq!(columns("sagas list"), of_open);
    node.prints("sagas groups", "the bank is down");
    let group = node.json("sagas groups")["groups"][0]["id"].as_str().expect("an id").to_owned();
    let version = node.json("sagas show order.place ..")["version"].as_u64().expect("a version");
    node.fails(&format!("sagas retry --version {} order.place ..", version + 1), "has version");

    billing.is_bank_up.store(true, Relaxed);
    node.prints(&format!("sagas retry --version {version} -- order.place -a"), "recorded");
    node.prints(&format!("sagas retry order.place --cause {group}"), "2 of 2");
    node.lists("sagas list --state ended", 3).await;
    node.prints("sagas show order.place ..", "admin-token");
    node.lists("sagas list --outcome reply --since 2020-01-01T00:00Z --text -B", 1).await;
    node.lists("sagas list --since 2020-01-01T00:00Z", 3).await;
    assert_eq!(
        columns("sagas list --state ended"),
        "command key principal began ended outcome answerCode"
    );
    assert_eq!(columns("sagas list --state all"), of_open);
    node.prints("sagas list --state failing", "no failing sagas");
    node.prints("history find order.place/-b", "reply");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_skipped_only_as_it_was_seen() {
    let node = Served::start(Billing::default().builder()).await;
    ["m", "n"].into_iter().for_each(|key| node.place(key, ""));
    node.lists(PAUSED, 2).await;
    node.prints("sagas groups", "seen");
    let group = &node.json("sagas groups")["groups"][0];
    let [id, seen] = ["id", "seen"].map(|name| group[name].as_str().expect(name));
    node.place("a", "");
    node.lists(PAUSED, 3).await;

    let skip = format!("sagas skip order.place --cause {id}");
    node.fails(&skip, "add --seen and --count");
    node.fails(&format!("{skip} --seen {seen} --count 1"), "the group has 2 sagas");
    node.prints(&format!("{skip} --seen {seen} --count 2"), "2 of 2");
    node.fails(&format!("{skip} --seen {seen} --count 2"), "since they have changed: 2");
    assert_eq!(node.json("sagas show order.place a")["repairs"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_was_found_by_key_has_no_other_sagas() {
    let node = Served::start(Billing::default().builder()).await;
    ["eu-1", "eu-2", "us-1"].into_iter().for_each(|key| node.place(key, ""));
    node.lists(PAUSED, 3).await;
    node.fails("sagas list --command order.plcae", "no saga `order.plcae`, but order.place");
    let group = &node.json("sagas groups --key eu-")["groups"][0];
    let [id, seen] = ["id", "seen"].map(|name| group[name].as_str().expect(name));
    node.lists(&format!("sagas list --cause {id}"), 2).await;
    node.prints("sagas list --cause 0123", "no open sagas in this group");
    node.prints(&format!("sagas skip order.place --cause {id} --seen {seen} --count 2"), "2 of 2");
    assert_eq!(node.json("sagas show order.place us-1")["repairs"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_are_shown_retried_and_discarded() -> Result<(), Box<dyn Error>> {
    let billing = Billing::default();
    let node = Served::start(billing.builder()).await;
    node.0.send(Bill { number: 1, after_s: 3600 }).await?;
    node.0.send(Bill { number: 2, after_s: 0 }).await?;
    node.lists("letters list --kind send", 1).await;
    node.prints("sends list", "the bank is down");
    node.prints("sends list --limit 1", "--from bill/2");
    node.prints("sends show bill/1", r#"{"amount":1}"#);
    node.fails("sends retry bill/1", "no attempt has failed");
    billing.is_bank_up.store(true, Relaxed);
    node.fails("sends discard bill/1 --if-version 0", "does not have version 0");
    node.fails("sends pause bill/1", "bank.pay");
    node.prints("sends pause bank.pay --reason a&b", "is paused");
    assert_eq!(node.0.pauses().list().await?[0].reason, "a&b");
    node.prints("sends list", "bank.pay is paused by admin-token");
    assert_eq!(node.json("sends list")["items"][0]["name"], "bill/1");
    node.prints("resume", "until `sends resume bank.pay`");
    node.prints("sends pause --help", "<COMMAND>");
    node.fails("sends pause bill/1", "has the command `bill/1`");
    node.fails("sagas show order.place 1014", "history find");
    node.fails("sends run bill/1", "resume it first");
    node.prints("sends resume bank.pay", "is resumed");
    node.prints("sends discard bill/1", "discarded");
    node.prints("sends retry bill/2", "due now");
    node.lists("sends list", 0).await;
    assert_eq!(billing.payments.load(Relaxed), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_listed_in_pages_and_their_names_stay_text() -> Result<(), Box<dyn Error>> {
    let node = Served::start(Billing::default().builder().name("west")).await;
    node.prints("leases", "no leases");
    let name = "a\u{1b}[2J\n\u{9b}\u{202e}b";
    let first = node.0.lease(name).acquire().await?;
    let second = node.0.lease("b&c/%2F").acquire().await?;
    node.prints("leases", r"a\u001b[2J\u000a\u009b\u202eb");
    node.prints("leases", &second.token().to_string());
    node.prints("leases --limit 1", "--from 'b&c/%2F'");
    let listed = &node.json("leases --limit 1")["items"][0];
    assert!(listed["since"].is_string(), "{listed}");
    let since = &listed["since"];
    assert_eq!(
        *listed,
        json!({"name": name, "node": "west", "token": first.token(), "since": since})
    );
    assert_eq!(node.json("leases --from b&c/%2F")["items"][0]["token"], second.token());
    first.release().await;
    node.lists("leases", 1).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_is_resumed_and_loses_a_former_schedule() -> Result<(), Box<dyn Error>> {
    let (dir, billing) = (tempfile::tempdir()?, Billing::default());
    let [data, backups, restored] =
        ["data", "backups", "restored"].map(|name| dir.path().join(name));
    let builder = billing.builder().schedule("rent/office", "@yearly", || Pay { amount: 0 });
    let node = Served::start(builder.data_dir(data)).await;
    node.place("a", "");
    node.lists(PAUSED, 1).await;
    node.lists("schedules list", 1).await;
    node.prints("schedules pause rent/office", "by default only the latest");
    node.prints("schedules list", "rent/office is paused by admin-token");
    node.prints("schedules resume rent/office", "is resumed");
    node.fails("schedules remove rent/office", "from the program first");
    node.0.backup(&*backups).await?;
    node.0.shutdown().await;

    restore(backups, Which::Latest, &restored, "node1").await?;
    billing.is_bank_up.store(true, Relaxed);
    let node = Served::start(billing.builder().data_dir(restored)).await;
    node.prints("sagas retry order.place a", "recorded");
    WAIT.until("held", || node.0.health().degraded.concat().contains("`resume`")).await;
    node.prints("schedules remove rent/office", "removed");
    node.prints("schedules list", "no schedules");
    assert_eq!(billing.payments.load(Relaxed), 0);
    node.prints("resume", "resumed");
    node.lists("sagas list", 0).await;
    node.0.shutdown().await;
    Ok(())
}

pub(crate) fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => {
            entries.flat_map(|entry| contents(&entry.expect("an entry").path())).collect()
        }
        Err(_) => [(path.to_owned(), fs::read(path).expect("a file"))].into(),
    }
}

async fn check(program: &Program, dir: &Path) -> ExitCode {
    #[derive(Parser)]
    struct Arguments {
        #[command(subcommand)]
        command: catga_cli::Command,
    }
    let words = ["shop", "sagas", "check", dir.to_str().expect("a text")];
    Arguments::parse_from(words).command.run(program).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_finds_what_a_release_cannot_run_and_changes_nothing() -> Result<(), Box<dyn Error>>
{
    let (dir, copies, billing) = (tempfile::tempdir()?, tempfile::tempdir()?, Billing::default());
    let [data, backups] = ["data", "backups"].map(|name| dir.path().join(name));
    let node = Served::start(billing.builder().name("west").data_dir(&*data)).await;
    node.place("a", "");
    node.0.send(Bill { number: 1, after_s: 3600 }).await?;
    node.lists(PAUSED, 1).await;
    node.0.backup(&*backups).await?;
    node.fails("sagas check", "check BACKUP_DIR -- YOUR-PROGRAM");
    let in_use = check_sagas(billing.builder(), &data, None, copies.path().join("1")).await;
    assert!(in_use.expect_err("the node runs").to_string().contains("in use"));
    node.0.shutdown().await;

    let (before, release) = (contents(dir.path()), billing.clone());
    let program = Program::new("shop", "shop").rehearsing(move || release.builder());
    billing.is_bank_up.store(true, Relaxed);
    for (price, code) in [(0, ExitCode::SUCCESS), (1, ExitCode::FAILURE)] {
        billing.price.store(price, Relaxed);
        assert_eq!([check(&program, &data).await, check(&program, &backups).await], [code; 2]);
    }
    let empty = check_sagas(Catga::builder(), &backups, None, copies.path().join("2")).await?;
    assert_eq!((empty.sagas, empty.sends, empty.failed), (1, 1, 2));
    assert!(check_sagas(billing.builder(), &data, None, &data).await.is_err());
    assert_eq!(check(&program, &dir.path().join("missing")).await, ExitCode::FAILURE);
    assert!(contents(dir.path()) == before, "a file has changed");
    assert_eq!(billing.payments.load(Relaxed), 0);
    Ok(())
}
