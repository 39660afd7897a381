//! Tests what an operator sees when nodes without data start beside their backups.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use catga_cli::client::{Call, Client};
use catga_fleet::{Server, ServerOptions, free_port};

use crate::operator::{order, run, run_at};
use crate::program::{PROGRAM, Program, WAIT};

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn beside(options: ServerOptions, backups: &Path) -> ServerOptions {
    options.variable("BACKUP_DIR", text(backups))
}

/// Places the order `first` in a new journal, backs that up, and deletes it. Returns the body of the response.
async fn lose_a_journal(data: &Path, backups: &Path) -> Vec<u8> {
    fs::create_dir_all(backups).expect("created");
    let options = ServerOptions::new(PROGRAM, data).variable("BACKUP_DIR", text(backups));
    let mut server = Server::start(options).await.expect("the node starts");
    let placed = order(&server, "first").await;
    run_at(&server, &["backup"], &[]).expect("a backup");
    server.kill().expect("the node is killed");
    fs::remove_dir_all(data).expect("removed");
    placed.body.to_vec()
}

/// Waits until the node is alive, and not ready because of `reason`. Returns the body of `/readyz`.
async fn wait_for_reason(address: SocketAddr, reason: &str) -> String {
    let mut body = String::new();
    let has_reason = async || {
        let answer = Client::new(vec![address]).send(&Call::get("/readyz")).await;
        let Some(answer) = answer.ok().filter(|answer| answer.status == 503) else { return false };
        body = String::from_utf8_lossy(&answer.body).into_owned();
        body.contains(reason)
    };
    WAIT.until_async(reason, has_reason).await;
    let alive = Client::new(vec![address]).send(&Call::get("/livez")).await;
    assert_eq!(alive.expect("a response").status, 200);
    body
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_names_the_remedies_and_each_of_them_works() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("node1");
    let backups = dir.path().join("backups");
    let placed = lose_a_journal(&data, &backups).await;

    let options = beside(ServerOptions::new(PROGRAM, &data), &backups);
    let mut server = Server::standalone(options.clone(), free_port(1));
    server.spawn().expect("the process starts");
    let body = wait_for_reason(server.address(), "backups exist: stop").await;
    for remedy in ["`restore`", "BACKUP_DIR", "BACKUP_FOUND_ANYWAY=true"] {
        assert!(body.contains(remedy), "{body}");
    }
    assert!(!body.contains(text(&backups)), "every client reads {body}");
    let found = format!("the newest backup in {} is 1 of", text(&backups));
    WAIT.until("the log names the backup", || server.log_since_start().contains(&found)).await;
    server.stop().await.expect("a signal ends the wait");

    let restore = ["restore", text(&backups), "--into", text(&data), "--name", "node1"];
    run(&restore, &[]).expect("the directory counts as empty");
    server.spawn().expect("the process starts");
    server.wait_until_ready().await.expect("the restored node is ready");
    assert_eq!(order(&server, "first").await.body, placed);
    server.kill().expect("the node is killed");

    let unused = dir.path().join("new");
    fs::remove_dir_all(&data).expect("removed");
    let mut server = Server::standalone(beside(options.clone(), &unused), free_port(1));
    server.spawn().expect("the process starts");
    wait_for_reason(server.address(), "create the directory").await;
    fs::create_dir(&unused).expect("created");
    server.wait_until_ready().await.expect("a new installation starts");
    server.kill().expect("the node is killed");

    fs::remove_dir_all(&data).expect("removed");
    let insisting = Server::start(options.variable("BACKUP_FOUND_ANYWAY", "true")).await;
    insisting.expect("it begins empty").kill().expect("the node is killed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_launcher_says_why_its_nodes_wait() {
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    lose_a_journal(&dir.path().join("node1"), &backups).await;

    let variables = [("BACKUP_DIR", text(&backups)), ("BACKUP_EVERY", "1s")];
    let mut runner = Program::spawn_all(&dir, free_port(3), &[], &variables);
    let output = runner.read_until("BACKUP_FOUND_ANYWAY=true");
    assert!(output.contains("backups exist: stop"), "{output}");
    for number in 1..=3 {
        let address = SocketAddr::from(([127, 0, 0, 1], runner.port_of(number)));
        wait_for_reason(address, "backups exist: stop").await;
    }
    let (status, output) = runner.terminate();
    assert!(status.success(), "{output}");
}
