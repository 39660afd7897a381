//! A cluster with a file of settings.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};

use catga::http::{ApiKeys, Principal};
use catga_fleet::free_port;
use serde_json::json;

use crate::http::{get, post};
use crate::program::{Program, WAIT};

#[test]
fn all_nodes_read_the_file_and_their_leader_is_shown() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("catga.toml");
    let keys = dir.path().join("keys.toml");
    let key = ApiKeys::add(&keys, &Principal::new("ann")).expect("it is added");
    fs::write(&file, format!("http.api_keys.file = '{}'", keys.display())).expect("written");
    let variables = [
        ("CATGA_CONFIG", file.to_str().expect("Unicode")),
        ("CATGA__NODE__DATA_DIR", dir.path().to_str().expect("Unicode")),
    ];
    let mut runner = Program::spawn_all(&dir, free_port(3), &[], &variables);
    let output = runner.read_until("The settings have callers");
    assert!(output.contains("   leader\n"), "{output}");
    let new = json!({"productId": "PROD-001", "quantity": 1});
    for port in [1, 2, 3].map(|number| runner.port_of(number)) {
        assert_eq!(post(port, "/orders", &[], &new).status, 401);
        let placed = post(port, "/orders", &[("X-API-Key", &key)], &new);
        let cancel = format!("{}/cancel", placed.header("location").expect("it is created"));
        let cancelled = post(port, &cancel, &[("X-API-Key", &key)], &json!({"reason": "twice"}));
        assert_eq!(cancelled.body["status"], "cancelled");
    }
}

#[test]
fn a_starting_node_allows_the_origins_of_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("catga.toml");
    fs::write(&file, "node.name = 'node1'\nhttp.cors_origins = ['https://shop.example']")
        .expect("written");
    let variables = [("CATGA_CONFIG", file.to_str().expect("Unicode"))];
    let node = Program::spawn_all(&dir, free_port(3), &[], &variables);
    WAIT.blocking_until("it listens", || {
        TcpStream::connect((Ipv4Addr::LOCALHOST, node.port)).is_ok()
    });
    for (origin, is_allowed) in [("https://shop.example", true), ("https://other.example", false)] {
        let answer = get(node.port, "/orders/customer/ann", &[("Origin", origin)]);
        assert_eq!(answer.status, 503, "it waits for its peers");
        assert_eq!(answer.header("access-control-allow-origin"), is_allowed.then_some(origin));
    }
}

#[test]
fn all_nodes_start_if_the_arguments_end_with_two_dashes() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut runner = Program::spawn_all(&dir, free_port(3), &["--nodes", "3", "--"], &[]);
    let output = runner.read_until("Ctrl-C drains");
    assert!(output.contains("   leader\n"), "{output}");
}
