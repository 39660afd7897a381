//! Tests changes of the membership by the command line.

use std::net::SocketAddr;
use std::path::Path;

use catga_crash_test::compare_nodes;
use catga_crash_test::harness::{probe, voters};
use catga_fleet::{Server, ServerOptions, Servers, free_port};

use crate::operator::{PATIENCE, order, orders, run, run_at, start_cluster, wait_until};
use crate::program::{PROGRAM, WAIT, signal};

/// Runs `members` against a node.
fn members(server: &Server, words: &[&str]) -> Result<String, String> {
    run_at(server, &["members"], words)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_cluster(dir.path()).await;
    order(&servers.all()[0], "a-1").await;
    let (leader, _) = servers.leader().await.expect("a leader");
    let other = (leader + 1) % 3;

    WAIT.until("a leader and two voters are available", || {
        let output = members(&servers.all()[0], &[]).expect("a list of members");
        ["available", "leader", "voter"].map(|word| output.matches(word).count()) == [3, 1, 2]
    })
    .await;

    // The leader loses its data directory.
    let name = format!("node{}", leader + 1);
    servers.server_mut(leader).kill().expect("the node is killed");
    std::fs::remove_dir_all(&servers.all()[leader].options().dir).expect("removed");
    order(&servers.all()[other], "a-2").await;
    servers.server_mut(leader).spawn().expect("the node starts");
    let (status, log) =
        servers.server_mut(leader).wait_until_exited().await.expect("the node exits");
    assert!(!status.success() && log.contains("may not vote again"), "{log}");

    let output = members(&servers.all()[other], &["remove", &name]).expect("removed");
    assert!(!output.contains(&name), "{output}");
    order(&servers.all()[other], "a-3").await;
    std::fs::remove_dir_all(&servers.all()[leader].options().dir).expect("removed");
    servers.server_mut(leader).spawn().expect("the node starts");
    servers.server_mut(leader).wait_until_ready().await.expect("the node joins");
    wait_until(&servers.all()[other], "it votes", |status| voters(status) == 3).await;

    // The new node can become the leader, and has all orders.
    members(&servers.all()[other], &["lead", &name]).expect("the node becomes the leader");
    wait_until(&servers.all()[other], "it leads", |status| {
        status.leader_id.as_ref() == Some(&name)
    })
    .await;
    order(&servers.all()[leader], "a-4").await;
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");

    // A running node exits when it is removed, and logs the reason.
    members(&servers.all()[other], &["remove", &name]).expect("removed");
    let (status, log) =
        servers.server_mut(leader).wait_until_exited().await.expect("the node exits");
    assert!(!status.success() && log.contains("was removed from the cluster"), "{log}");
    order(&servers.all()[other], "a-5").await;

    // A node can remove itself. Its answer then has the address of a remaining member.
    let output = members(&servers.all()[other], &["remove", &format!("node{}", other + 1)]);
    let output = output.expect("removed");
    assert!(output.contains("is no longer a member") && !output.contains("voter"), "{output}");
    let (_, at) = output.trim().rsplit_once(' ').expect("an address");
    let left = run(&["members", "--at", at], &[]).expect("a response");
    assert!(left.contains("leader") && !left.contains("voter"), "{left}");
    let (status, _) = servers.server_mut(other).wait_until_exited().await.expect("the node exits");
    assert!(!status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_and_shrinks() {
    let dir = tempfile::tempdir().expect("a directory");
    let servers = start_cluster(dir.path()).await;
    let first = &servers.all()[0];
    order(first, "a-1").await;
    let mut joined = Vec::new();
    for name in ["node4", "node5"] {
        let options = ServerOptions::new(PROGRAM, dir.path().join(name)).node(name).join();
        let mut server = Server::member(options, free_port(1), servers.addresses());
        server.spawn().expect("the node starts");
        server.wait_until_ready().await.expect("the node joins");
        let output = members(&server, &[]).expect("a list of members");
        assert!(output.contains("learner"), "{output}");
        members(first, &["promote", name]).expect("the node is promoted");
        joined.push(server);
    }
    wait_until(first, "five vote", |status| voters(status) == 5).await;
    order(&joined[1], "a-2").await;
    // Removes two of the first members.
    for name in ["node2", "node3"] {
        members(&joined[0], &["remove", name]).expect("removed");
    }
    for server in [first, &joined[0], &joined[1]] {
        wait_until(server, "three vote", |status| voters(status) == 3).await;
    }
    order(first, "a-3").await;
    assert_eq!(orders(&joined[1]).await.len(), 3);
}

/// Simulates several machines: each node has its own address, and all use the same port.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_from_another_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port(1);
    let all: Vec<SocketAddr> = (1..=3).map(|machine| ([127, 0, 0, machine], port).into()).collect();
    let options = ServerOptions::cluster(PROGRAM, dir.path()).into_iter().zip(&all);
    let servers =
        options.map(|(options, at)| Server::member(options.host(at.ip()), port, all.clone()));
    let mut servers = Servers::from_vec(servers.collect());
    servers.spawn().expect("the nodes start");
    servers.wait_until_ready().await.expect("the nodes form a cluster");

    // One node sets CLUSTER_ADDRESS, and the other listens on a single address.
    let mut joined = Vec::new();
    for (name, machine, has_cluster_address) in [("node4", 4, true), ("node5", 5, false)] {
        let host = [127, 0, 0, machine];
        let options = ServerOptions::new(PROGRAM, dir.path().join(name)).node(name).join();
        let options = if has_cluster_address {
            options.variable("CLUSTER_ADDRESS", format!("http://127.0.0.{machine}:{port}"))
        } else {
            options
        };
        let mut server = Server::member(options.host(host), port, all.clone());
        server.spawn().expect("the node starts");
        server.wait_until_ready().await.expect("the node joins");
        let output = members(&servers.all()[0], &["promote", name]).expect("the node is promoted");
        assert!(output.contains(&format!("http://127.0.0.{machine}:{port}")), "{output}");
        joined.push(server);
    }
    order(&joined[0], "a-1").await;
    wait_until(&joined[1], "five vote", |status| voters(status) == 5).await;

    let elsewhere = all.iter().map(|at| format!("http://{at}")).collect::<Vec<_>>().join(",");
    let data = dir.path().join("node6");
    let variables = [
        ("NODE_ID", "node6"),
        ("PORT", "5006"),
        ("BIND", "0.0.0.0"),
        ("HTTP_PUBLIC", "true"),
        ("CLUSTER_MEMBERS", &elsewhere),
        ("DATA_DIR", data.to_str().expect("UTF-8")),
    ];
    let why = run(&["--join"], &variables).expect_err("the address is unknown");
    assert!(why.contains("set CLUSTER_ADDRESS"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_token_of_each_local_node_is_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let servers = start_cluster(dir.path()).await;
    let above = dir.path().to_str().expect("UTF-8");
    for server in servers.all() {
        let at = format!("http://{}", server.address());
        let name = &*server.options().node;
        let words = ["members", "--at", &at, "lead", name];
        run(&words, &[("DATA_DIR", above)]).expect("the node becomes the leader");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_of_membership_changes_say_what_to_do() {
    let dir = tempfile::tempdir().expect("a directory");
    let servers = start_cluster(dir.path()).await;
    let [one, two, _] = servers.all() else { panic!("three were started") };

    let why = members(one, &["remove", "node9"]).expect_err("no such member");
    assert!(why.contains("node9") && why.contains("node1, node2, node3"), "{why}");

    // Special characters in names are preserved, and invalid names are rejected without a request.
    let why = members(one, &["remove", "node2?x"]).expect_err("no such member");
    assert!(why.contains("node2?x") && why.contains("node1, node2, node3"), "{why}");
    let why = members(one, &["lead", "no node/.."]).expect_err("no such member");
    assert!(why.contains("no node/.."), "{why}");
    let why = members(one, &["remove", ""]).expect_err("an invalid name");
    assert!(why.contains("the name of a node"), "{why}");
    let url = format!("http://{}", one.address());
    let words = ["members", "--at", &url, "remove", "node2"];
    let why = run(&words, &[("ADMIN_TOKEN", "0123456789\nabcdef")]).expect_err("an invalid token");
    assert!(why.contains("ADMIN_TOKEN") && why.contains("header"), "{why}");

    // The admin token of another node is rejected.
    let at = format!("http://{}", one.address());
    let output = |words: &[&str], dir: &Path| {
        let words = [&["members", "--at", &at], words].concat();
        run(&words, &[("DATA_DIR", dir.to_str().expect("UTF-8"))])
            .expect_err("the request is rejected")
    };
    let why = output(&["remove", "node3"], &two.options().dir);
    assert!(why.contains("not the admin token of this node"), "{why}");
    assert!(why.contains("node2/admin-token") && why.contains("DATA_DIR="), "{why}");
    let why = output(&["promote", "node3"], &dir.path().join("none"));
    assert!(why.contains("none/node1/admin-token") && why.contains("ADMIN_TOKEN"), "{why}");
    wait_until(one, "all are there", |status| voters(status) == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_stops_a_node_that_waits_for_its_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port(3);
    let all: Vec<SocketAddr> = (port..port + 3).map(|port| ([127, 0, 0, 1], port).into()).collect();
    let mut server =
        Server::member(ServerOptions::new(PROGRAM, dir.path().join("node1")), port, all);
    server.spawn().expect("the node starts");
    let is_alive = async || probe(server.address(), "/livez", PATIENCE.limit()).await.is_ok();
    WAIT.until_async("the node responds while it waits for its peers", is_alive).await;
    let pid = server.pid().expect("the program runs").to_string();
    signal("-TERM", &pid);
    let (status, output) = server.wait_until_exited().await.expect("the node exits");
    assert!(status.success(), "{status}: {output}");
}
