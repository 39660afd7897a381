//! Tests backups and restores of a cluster by the command line.

use std::fs;
use std::path::{Path, PathBuf};

use catga_crash_test::compare_nodes;
use catga_crash_test::harness::voters;
use catga_fleet::{Server, ServerOptions, Servers};
use catga_fuzz::by_tier;

use crate::operator::{order, orders, run, run_at, wait_until};
use crate::program::PROGRAM;

fn back_up(server: &Server) -> Result<String, String> {
    run_at(server, &["backup"], &[])
}

/// Returns the number of new bytes in the output of `backup`.
fn copied(output: &str) -> u64 {
    let (_, rest) = output.rsplit_once(" files, ").expect("the number of bytes");
    rest.split_once(' ').and_then(|(bytes, _)| bytes.parse().ok()).expect("a number")
}

fn pieces(backups: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(backups.join("pieces")).expect("the directory exists");
    entries.map(|entry| entry.expect("a name").path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_is_restored_from_its_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    fs::create_dir_all(&backups).expect("created");
    let options = ServerOptions::cluster(PROGRAM, dir.path()).into_iter();
    let options = options.map(|node| node.variable("BACKUP_DIR", backups.display().to_string()));
    let mut servers = Servers::start(options.collect()).await.expect("the node starts");
    let count = by_tier(50, 200);
    let mut answers = Vec::new();
    for number in 0..count {
        let server = &servers.all()[number % 3];
        answers.push(order(server, &format!("a-{number}")).await);
    }
    let (leader, _) = servers.leader().await.expect("a leader");
    let follower = (leader + 1) % 3;
    // A linearizable read waits until the follower has applied all orders.
    assert_eq!(orders(&servers.all()[follower]).await.len(), count);
    let first = back_up(&servers.all()[follower]).expect("a backup");
    for number in count..count + 10 {
        answers.push(order(&servers.all()[leader], &format!("a-{number}")).await);
    }
    let before = orders(&servers.all()[follower]).await;
    assert_eq!(before.len(), count + 10);
    // A second backup by the same node shares files with the first.
    let second = back_up(&servers.all()[follower]).expect("a backup");
    assert!(copied(&second) > 0 && copied(&second) < copied(&first), "{first}{second}");
    let unchanged = back_up(&servers.all()[follower]).expect("a backup");
    assert_eq!(copied(&unchanged), 0, "{unchanged}");
    order(&servers.all()[leader], "after-backup").await;

    // All data directories are lost.
    for number in 0..3 {
        servers.server_mut(number).kill().expect("the node is killed");
        let dir = servers.all()[number].options().dir.display().to_string();
        let output = run(&["check", &dir], &[]).expect("the build runs on the data of a member");
        assert!(output.contains("This build can run"), "{output}");
        fs::remove_dir_all(&servers.all()[number].options().dir).expect("removed");
    }
    let own = servers.all()[0].options().dir.clone();
    let from = backups.display().to_string();
    let into = own.display().to_string();
    let list = run(&["backups", &from], &[]).expect("a list of backups");
    assert_eq!(list.matches(&format!("node{}", follower + 1)).count(), 3, "{list}");
    let output = run(&["verify", &from], &[]).expect("no corrupt files");
    assert!(output.contains(" 0 damaged") && output.contains("of backup 1, 2, 3"), "{output}");
    let output = run(&["sagas", "check", &from, "--which", "2"], &[]).expect("no findings");
    assert!(output.contains("0 sagas, 0 sends"), "{output}");

    let restore = |words: &[&str]| {
        run(&[&["restore", &from, "--into", &into, "--name", "node1"], words].concat(), &[])
    };
    let output = restore(&["--which", "2"]).expect("the backup is restored");
    assert!(output.contains("the data of backup 2"), "{output}");
    assert!(output.contains("`order-cluster resume`"), "{output}");
    let output = restore(&[]).expect_err("the directory is not empty");
    assert!(output.contains("contains `") && output.contains("empty directory"), "{output}");
    servers.server_mut(0).spawn().expect("the node starts");
    servers.server_mut(0).wait_until_ready().await.expect("the node is ready");
    assert_eq!(orders(&servers.all()[0]).await, before);
    for number in 1..3 {
        servers.server_mut(number).spawn().expect("the node starts");
        servers.server_mut(number).wait_until_ready().await.expect("the node joins");
    }
    for server in servers.all() {
        wait_until(server, "three vote", |status| voters(status) == 3).await;
        assert_eq!(orders(server).await, before);
    }
    for (number, answer) in answers.iter().enumerate() {
        let again = order(&servers.all()[number % 3], &format!("a-{number}")).await;
        assert_eq!(again.body, answer.body);
    }
    assert_eq!(orders(&servers.all()[0]).await, before);
    // The restored cluster tolerates a failure, and can be backed up.
    servers.server_mut(0).kill().expect("the node is killed");
    order(&servers.all()[1], "b-1").await;
    servers.server_mut(0).spawn().expect("the node starts");
    servers.server_mut(0).wait_until_ready().await.expect("the node restarts");
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");
    let fourth = back_up(&servers.all()[2]).expect("a backup");
    assert!(fourth.starts_with("backup 4 "), "{fourth}");
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_of_backups_and_restores_say_what_to_do() {
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let data = dir.path().join("data");
    let name = |path: &Path| path.display().to_string();
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    let options = ServerOptions::new(PROGRAM, &data).variable("ADMIN_TOKEN", TOKEN);
    let mut without_dir = Server::start(options.clone()).await.expect("the node starts");
    order(&without_dir, "a-1").await;
    let at = format!("http://{}", without_dir.address());
    let with_token = |at: &str| run(&["backup", "--at", at], &[("ADMIN_TOKEN", TOKEN)]);
    let why = with_token(&at).expect_err("BACKUP_DIR is not set");
    assert!(why.contains("BACKUP_DIR"), "{why}");
    without_dir.kill().expect("the node is killed");

    let options = options.variable("BACKUP_DIR", name(&backups));
    let server = Server::start(options).await.expect("the node starts");
    let why = back_up(&server).expect_err("no token file");
    assert!(why.contains("admin-token") && why.contains("ADMIN_TOKEN"), "{why}");
    let at = format!("http://{}", server.address());
    let why = with_token(&at).expect_err("its volume may be missing");
    assert!(why.contains("mount its volume") && !backups.exists(), "{why}");
    fs::create_dir(&backups).expect("created");
    with_token(&at).expect("a backup");
    with_token(&at).expect("another backup");

    let new = dir.path().join("new");
    let restore = |from: &Path, words: &[&str]| {
        let from = name(from);
        let into = name(&new);
        run(&[&["restore", &from, "--into", &into, "--name", "node1"], words].concat(), &[])
    };
    let why = restore(&dir.path().join("none"), &[]).expect_err("the directory is missing");
    assert!(why.contains(&name(&dir.path().join("none"))), "{why}");
    let why = restore(&data, &[]).expect_err("a data directory");
    assert!(why.contains("not a directory of backups"), "{why}");
    let why = restore(&backups, &["--which", "7"]).expect_err("no such backup");
    assert!(why.contains("no backup `7`") && why.contains("there are 1, 2"), "{why}");
    let words = ["restore", &name(&backups), "--into", &name(&new), "--name", ""];
    let why = run(&words, &[]).expect_err("an invalid name");
    assert!(why.contains("--name") && why.contains("the name of a node"), "{why}");
    let why = restore(&backups, &["--before", "1"]).expect_err("a number is no time");
    assert!(why.contains("not a date and a time"), "{why}");
    let why = restore(&backups, &["--before", "1m ago", "--which", "1"]).expect_err("two choices");
    assert!(why.contains("cannot be used with"), "{why}");
    let why = restore(&backups, &["--which", "newest"]).expect_err("an invalid number");
    assert!(why.contains("latest"), "{why}");

    let corrupt = &pieces(&backups)[0];
    let whole = fs::read(corrupt).expect("the file exists");
    let mut bytes = whole.clone();
    bytes[40] ^= 1;
    fs::write(corrupt, &bytes).expect("written");
    let why = restore(&backups, &[]).expect_err("the backup is corrupt");
    assert!(why.contains(&name(corrupt)) && why.contains("nothing was restored"), "{why}");
    assert!(!new.exists());
    let output = run(&["verify", &name(&backups)], &[]).expect_err("the backup is corrupt");
    assert!(output.contains(&format!("DAMAGED  {}", name(corrupt))), "{output}");
    assert!(output.contains(" 1 damaged"), "{output}");
    fs::write(corrupt, whole).expect("written");
    let manifest = backups.join("00000001.backup");
    let whole = fs::read(&manifest).expect("the file exists");
    fs::write(&manifest, &whole[..whole.len() - 1]).expect("written");
    let output = run(&["backups", &name(&backups)], &[]).expect_err("a backup is corrupt");
    let mut rows = output.lines().skip_while(|line| !line.trim_start().starts_with("1 "));
    let mut row = || rows.next().expect("a row");
    let first = row();
    let second = row();
    assert!(first.contains("DAMAGED") && first.contains(&name(&manifest)), "{output}");
    assert!(second.contains("node1") && !second.contains("DAMAGED"), "{output}");
    fs::write(&manifest, &whole).expect("written");
    restore(&backups, &[]).expect("the backup is restored");
    let output = run(&["verify", &name(&new)], &[]).expect("no corrupt files");
    assert!(output.contains("node `node1`") && output.contains(" 0 damaged"), "{output}");
}
