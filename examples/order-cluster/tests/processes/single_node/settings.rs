//! The service with a file of settings.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::http::{get, post};
use crate::program::{Program, WAIT, run_to_end};

/// The public key of an issuer, and its tokens for two users.
const ISSUER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/processes/single_node/issuer.json");

const SINGLE: [&str; 2] = ["--nodes", "1"];

fn file_with(toml: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a file");
    file.write_all(toml.as_bytes()).expect("written");
    file
}

fn naming(file: &NamedTempFile) -> (&str, &str) {
    ("CATGA_CONFIG", file.path().to_str().expect("Unicode"))
}

fn tokens() -> String {
    format!(
        "tokens = {{ issuer = 'https://login.invalid', audience = 'orders', keys_file = '{ISSUER}' }}"
    )
}

fn bearer(user: &str) -> String {
    let issuer: Value = serde_json::from_str(include_str!("issuer.json")).expect("JSON");
    format!("Bearer {}", issuer["tokens"][user].as_str().expect("a token"))
}

#[test]
fn a_file_adds_tokens_cors_a_rate_limit_and_traces() {
    let collector = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let file = file_with(&format!(
        "[http]
         {}
         cors_origins = ['https://shop.example']
         rate.per_minute = 1
         [traces]
         endpoint = 'http://{}'
         service_name = 'orders-of-the-file'",
        tokens(),
        collector.local_addr().expect("an address")
    ));
    let program = Program::start_with(&SINGLE, &[naming(&file)]);
    let ann = bearer("ann");
    let new = json!({"productId": "PROD-001", "quantity": 1});
    assert_eq!(post(program.port, "/orders", &[], &new).status, 401);
    let headers = [("Authorization", &*ann), ("Origin", "https://shop.example")];
    let placed = post(program.port, "/orders", &headers, &new);
    assert_eq!((placed.status, &placed.body["customerId"]), (201, &json!("ann")));
    assert_eq!(placed.header("access-control-allow-origin"), Some("https://shop.example"));
    assert_eq!(post(program.port, "/orders", &headers, &new).status, 429);

    collector.set_nonblocking(true).expect("it is a socket");
    let mut accepted = None;
    WAIT.blocking_until("spans are exported", || {
        accepted = collector.accept().ok();
        accepted.is_some()
    });
    let (mut stream, _) = accepted.expect("a connection");
    stream.set_nonblocking(false).expect("it is a socket");
    let mut request = Vec::new();
    while !String::from_utf8_lossy(&request).contains("orders-of-the-file") {
        let mut part = [0; 4096];
        let read = stream.read(&mut part).expect("a request");
        assert_ne!(read, 0, "the spans do not name the service");
        request.extend(&part[..read]);
    }
}

#[test]
fn a_caller_reaches_only_its_own_orders() {
    let file = file_with(&format!("[http]\n{}", tokens()));
    let program = Program::start_with(&SINGLE, &[naming(&file)]);
    let port = program.port;
    let ann = bearer("ann");
    let bob = bearer("bob");
    let ann = [("Authorization", &*ann)];
    let bob = [("Authorization", &*bob)];
    let placed = post(port, "/orders", &ann, &json!({"productId": "PROD-001", "quantity": 1}));
    let path = placed.header("location").expect("it is created");
    let cancel = format!("{path}/cancel");
    let reason = json!({"reason": "ordered twice"});

    let for_ann = json!({"productId": "PROD-001", "quantity": 1, "customerId": "ann"});
    assert_eq!(post(port, "/orders", &bob, &for_ann).status, 400);
    assert_eq!(get(port, path, &bob).status, 404);
    assert_eq!(get(port, &format!("{path}?customerId=ann"), &bob).status, 400);
    assert_eq!(get(port, "/orders/customer/ann", &bob).status, 403);
    assert_eq!(post(port, &cancel, &bob, &reason).status, 404);

    assert_eq!(get(port, path, &ann).body, placed.body);
    assert_eq!(get(port, "/orders/customer/ann", &ann).body["orders"], json!([placed.body]));
    assert_eq!(post(port, &cancel, &ann, &reason).body["status"], "cancelled");
}

#[test]
fn errors_of_the_file_name_their_line_before_data_is_opened() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    for (line, why) in [
        ("http.cors_origins = ['shop.example']", "`shop.example`"),
        ("http.rate.burst = 5", "needs either"),
        ("http.api_keys.file = ''", "is blank"),
        ("cluster.id = 'other'", "always `order-cluster`"),
        ("http.tokens.tenant_claim = 'org'", "no tenants"),
    ] {
        let file = file_with(&format!("\n{line}"));
        let variables =
            [naming(&file), ("DATA_DIR", data.to_str().expect("Unicode")), ("PORT", "0")];
        let (code, output) = run_to_end(&SINGLE, &variables);
        let place = format!("{}:2", file.path().display());
        assert!(code == 1 && output.contains(&place) && output.contains(why), "{output}");
        assert!(!data.exists(), "{line}");
    }
}

#[test]
fn memory_and_the_variables_of_other_programs_keep_their_meaning() {
    let others = [("Redis__Url", "cache"), ("Nats__Password", "")];
    let program = Program::start_with(&["--memory"], &others);
    let status = get(program.port, "/cluster/status", &[]).body;
    assert_eq!(status["durability"]["survives"], "nothing", "DATA_DIR is set");
}

#[test]
fn options_that_cannot_have_a_journal_on_servers_refuse_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = ("DATA_DIR", dir.path().to_str().expect("Unicode"));
    for option in ["--join", "--memory", "--demo"] {
        let (code, output) = run_to_end(&[option], &[data, ("JOURNAL__IN", "postgres")]);
        assert!(code == 1 && output.contains("Journal__In"), "{option}: {output}");
    }
}
