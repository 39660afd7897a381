//! The three modules together, in this process and as a program.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use modular::inventory::{GetStock, Restock};
use modular::orders::{CountOrders, OrderError, PlaceOrder};
use modular::payments::GetRevenue;
use serde_json::{Value, json};

#[test]
fn an_order_changes_all_modules_or_none() {
    catga_testkit::run(1, async |host| {
        let variables = [("CATGA__MODULES__PAYMENTS__CARD_LIMIT_CENTS", "500")];
        let config = modular::settings().text("").variables(variables).load().expect("valid");
        let builder = modular::builder(&config).expect("it has the sections");
        let node = builder.host(host.clone()).start().await.expect("it starts");
        let order = |quantity, cents| node.send(PlaceOrder { sku: "tea".into(), quantity, cents });
        node.send(Restock { sku: "tea".into(), quantity: 5 }).await.expect("recorded");

        assert!(order(2, 500).await.is_ok());
        assert_eq!(order(4, 100).await, Err(OrderError::OutOfStock.into()));
        assert_eq!(order(1, 501).await, Err(OrderError::Declined.into()));
        host.advance(Duration::from_secs(1)).await;
        assert_eq!(node.ask(GetStock { sku: "tea".into() }).await, Ok(3));
        assert_eq!(node.ask(GetRevenue {}).await, Ok(500));
        assert_eq!(node.ask(CountOrders {}).await, Ok(1));
    });
}

const TOKEN: &str = "0123456789abcdef";

/// The program, in a directory with a `catga.toml` and the file of a secret.
fn program(dir: &Path) -> Command {
    let file = "node.data_dir = 'elsewhere'\nmodules.payments.card_limit_cents = 7\n[http]\nport = 0\n\
                admin_token_file = 'token'\ngrace = '1ms'\ncors_origins = ['https://shop.example']\n\
                connections_max = 77\n[backup]\ndir = 'copies'";
    std::fs::create_dir_all(dir.join("copies")).expect("created");
    std::fs::write(dir.join("catga.toml"), file).expect("written");
    std::fs::write(dir.join("token"), format!("{TOKEN}\n")).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_modular"));
    command.env_clear().current_dir(dir);
    command
}

#[test]
fn help_starts_no_node() {
    // A node that does start fails at this port, instead of serving for ever.
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("an address").port().to_string();
    for (arguments, is_help) in [
        (&["--help"][..], true),
        (&["-h"], true),
        (&["a", "--help"], true),
        (&["--", "--help"], false),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let mut command = program(dir.path());
        command.args(arguments).env("BIND", "127.0.0.1").env("PORT", &port);
        let output = command.output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(dir.path().join("elsewhere").exists(), !is_help, "{arguments:?}: {text}");
        for part in ["no node was started", "`catga.toml`", "`modular help`"] {
            assert_eq!(text.contains(part), is_help, "{arguments:?}: {text}");
        }
    }
}

#[tokio::test]
async fn help_starts_no_node_in_a_plain_program() {
    if std::env::args().any(|argument| argument == "--help") {
        use catga::prelude::*;
        let error = Catga::builder().data_dir("data").start().await.expect_err("it is refused");
        return println!("{error}");
    }
    // The test harness takes `--help` for the value of `--skip`.
    let arguments = ["help_starts_no_node_in_a_plain_program", "--nocapture", "--skip", "--help"];
    let dir = tempfile::tempdir().expect("a directory");
    let mut test = Command::new(std::env::current_exe().expect("the test has a path"));
    let output = test.args(arguments).current_dir(dir.path()).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("no node was started") && text.contains("`catga help`"), "{text}");
    assert_eq!(std::fs::read_dir(dir.path()).expect("it exists").count(), 0);
}

#[test]
fn config_show_prints_origins_and_no_secret() {
    let dir = tempfile::tempdir().expect("a directory");
    let print = |variable: &str, format: &str| {
        let mut command = program(dir.path());
        command.env(variable, "8").args(["config", "show", "-o", format]).output().expect("it runs")
    };
    let variable = "Modules__Payments__CardLimitCents";
    let settings: Vec<Value> =
        serde_json::from_slice(&print(variable, "json").stdout).expect("JSON");
    let expected = json!({
        "setting": "modules.payments.card_limit_cents",
        "value": "8",
        "origin": variable,
        "overrides": [{ "value": "7", "origin": "catga.toml:2" }],
    });
    assert_eq!(settings.last(), Some(&expected));
    let text = String::from_utf8(print(variable, "text").stdout).expect("UTF-8");
    assert!(text.contains("(hidden)") && !text.contains(TOKEN), "{text}");

    let failed = print("CATGA__MODULES__PAYMENTS__CARD_LIMIT", "text");
    let error = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success());
    assert!(error.contains("the nearest is `modules.payments.card_limit_cents`"), "{error}");
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn request(address: &str, method: &str, path: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    let head = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json\r\n\
                Origin: https://shop.example";
    let request = format!(
        "{method} {path} HTTP/1.1\r\n{head}\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

#[test]
fn the_program_serves_with_the_settings_of_its_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = Running(program(dir.path()).stderr(Stdio::piped()).spawn().expect("it runs"));
    let log = BufReader::new(node.0.stderr.as_mut().expect("piped"));
    let mut lines = log.lines().map_while(Result::ok);
    let line = lines.find(|line| line.contains(" serving ")).expect("it serves");
    let address = line.split(' ').find_map(|word| word.strip_prefix("address=")).expect("logged");
    assert!(!address.ends_with(":5001") && dir.path().join("elsewhere").is_dir(), "{line}");

    assert!(line.contains("connections_max=77"), "{line}");

    let restocked = request(address, "POST", "/stock/tea", r#"{"quantity": 5}"#);
    assert!(restocked.starts_with("HTTP/1.1 2"), "{restocked}");
    assert!(restocked.contains("access-control-allow-origin: https://shop.example"), "{restocked}");
    let declined =
        request(address, "POST", "/orders", r#"{"sku": "tea", "quantity": 1, "cents": 8}"#);
    assert!(declined.contains("orders.declined"), "{declined}");
    let events = request(address, "GET", "/events", "");
    assert!(events.starts_with("HTTP/1.1 200") && events.contains("inventory.changed"), "{events}");

    let backup = program(dir.path()).args(["backup", "--at", address]).output().expect("it runs");
    assert!(backup.status.success(), "the command finds the token in the file: {backup:?}");
    assert!(dir.path().join("copies").read_dir().is_ok_and(|mut files| files.next().is_some()));
}
