//! Tests a single node of the order service over HTTP.

mod doctor;
mod issuer;
mod metrics;
mod openapi;
mod settings;
mod telemetry;

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::http::{Answer, get, post};
use crate::program::{PROGRAM, Program, WAIT, run_to_end};

fn order_of(answer: &Answer) -> Value {
    assert_eq!(answer.status, 201, "{answer:?}");
    answer.body.clone()
}

#[test]
fn an_order_is_placed_read_and_cancelled() {
    let program = Program::start();
    let port = program.port;
    let new = json!({"productId": "PROD-001", "quantity": 2, "customerId": "ann"});
    let first = post(port, "/orders", &[("Idempotency-Key", "a-1")], &new);
    let order = order_of(&first);
    let path = format!("/orders/{}", order["orderId"].as_str().expect("an id"));
    assert_eq!(first.header("location"), Some(&*path));
    assert_eq!(order["status"], "created");
    assert!(order["createdAt"].as_str().is_some_and(|at| at.ends_with('Z')), "{order}");

    let again = post(port, "/orders", &[("Idempotency-Key", "a-1")], &new);
    assert_eq!(order_of(&again), order, "the same key is the same order");
    let other = json!({"productId": "PROD-002", "quantity": 2, "customerId": "ann"});
    assert_eq!(post(port, "/orders", &[("Idempotency-Key", "a-1")], &other).status, 422);
    let newest = order_of(&post(port, "/orders", &[], &other));

    assert_eq!(get(port, &path, &[]).body, order);
    let of_ann = get(port, "/orders/customer/ann", &[]).body;
    assert_eq!(of_ann, json!({"customerId": "ann", "orders": [order, newest]}));
    let page = get(port, "/orders/customer/ann?limit=1", &[]).body;
    assert_eq!(page, json!({"customerId": "ann", "orders": [newest], "next": 1}));
    let older = get(port, "/orders/customer/ann?limit=1&before=1", &[]).body;
    assert_eq!(older, json!({"customerId": "ann", "orders": [order]}));
    assert_eq!(get(port, "/orders/customer/bob", &[]).status, 404);

    let cancel = format!("{path}/cancel");
    let cancelled = post(port, &cancel, &[], &json!({"reason": "ordered twice"}));
    assert_eq!((cancelled.status, &cancelled.body["status"]), (200, &json!("cancelled")));
    let position = cancelled.header("catga-position").expect("a position").to_owned();
    let read = get(port, &path, &[("Catga-Position", &position)]);
    assert_eq!(read.body["status"], "cancelled");
    let twice = post(port, &cancel, &[], &json!({"reason": "ordered twice"}));
    assert_eq!((twice.status, &twice.body["code"]), (409, &json!("order.cancelled")));
}

#[test]
fn the_switch_for_traffic_places_orders() {
    let program = Program::start_with(&["--nodes", "1", "--traffic"], &[]);
    let has_ordered =
        |name| get(program.port, &format!("/orders/customer/{name}"), &[]).status == 200;
    WAIT.blocking_until("a customer has ordered", || {
        ["ann", "bo", "chen", "dora", "emeka"].into_iter().any(has_ordered)
    });
}

#[test]
fn what_is_wrong_with_an_order_is_said_at_once() {
    let program = Program::start();
    let bad = json!({"productId": " ", "quantity": 0, "customerId": "ann", "colour": "red"});
    let answer = post(program.port, "/orders", &[("Prefer", "wait=soon")], &bad);
    assert_eq!(answer.status, 400);
    assert_eq!(answer.header("content-type"), Some("application/problem+json"));
    let errors = answer.body["errors"].as_array().expect("a list of errors").clone();
    let about =
        |name: &str| errors.iter().any(|error| error["field"] == name || error["header"] == name);
    for name in ["Prefer", "colour", "productId", "quantity"] {
        assert!(about(name), "nothing about {name} in {errors:?}");
    }
    let missing = get(program.port, "/orders/00000000-0000-0000-0000-000000000000", &[]);
    assert_eq!((missing.status, &missing.body["code"]), (404, &json!("order.not-found")));
    assert_eq!(get(program.port, "/orders/not-an-id", &[]).status, 400);
}

/// Returns the sorted operation ids of the OpenAPI document.
fn operations(port: u16) -> Vec<String> {
    let document = get(port, "/openapi.json", &[]).body;
    let paths = document["paths"].as_object().expect("paths").values();
    let operations = paths.flat_map(|path| path.as_object().expect("operations").values());
    let name = |operation: &Value| operation["operationId"].as_str().expect("a name").to_owned();
    let mut names: Vec<_> = operations.map(name).collect();
    names.sort_unstable();
    names
}

#[test]
fn the_openapi_document_and_the_status_are_complete() {
    let program = Program::start();
    let port = program.port;
    let service = ["CancelOrder", "ClusterStatus", "CreateOrder", "GetCustomerOrders", "GetOrder"];
    let for_operators =
        ["ErasePerson", "HistoryOfStream", "ListLetters", "MakeBackup", "RemoveMember"];
    let described = operations(port);
    for operation in [&service[..], &for_operators].concat() {
        assert!(described.iter().any(|name| name == operation), "{operation}: {described:?}");
    }
    assert_eq!(get(port, "/swagger-ui/", &[]).status, 200);
    let status = get(port, "/cluster/status", &[]).body;
    let endpoint = format!("http://localhost:{port}");
    let member = json!({
        "id": "node1", "endpoint": endpoint, "status": "available", "isLeader": true,
        "hasVote": true, "engineVersion": catga::ENGINE_VERSION,
    });
    assert_eq!(status["members"], json!([member]));
    assert_eq!(status["leaderId"], "node1");
    assert_eq!(get(port, "/health", &[]).body["status"], "Healthy");
    for probe in ["/livez", "/readyz", "/startupz", "/metrics"] {
        assert_eq!(get(port, probe, &[]).status, 200, "{probe}");
    }
}

#[test]
fn a_signal_shuts_the_process_down_gracefully() {
    let program = Program::start();
    let new = json!({"productId": "PROD-001", "quantity": 1, "customerId": "ann"});
    assert_eq!(post(program.port, "/orders", &[], &new).status, 201);
    let (status, log) = program.terminate();
    assert!(status.success(), "{status} {log}");
    assert!(log.contains("draining") && log.contains("stopped"), "{log}");
    assert!(!log.contains("answered"), "requests are logged only if RUST_LOG enables it: {log}");
}

fn wait_until_lines_are_lost(program: &Program) {
    let page = || get(program.port, "/metrics", &[]).text;
    assert!(page().contains("\ncatga_log_lines_lost_total "));
    WAIT.blocking_until("lost lines are counted", || {
        !page().contains("\ncatga_log_lines_lost_total 0")
    });
}

#[test]
fn a_closed_log_does_not_affect_requests() {
    let mut program = Program::start_with(&["--nodes", "1"], &[("RUST_LOG", "info")]);
    program.close_log();
    let new = json!({"productId": "PROD-001", "quantity": 1, "customerId": "ann"});
    assert_eq!(post(program.port, "/orders", &[], &new).status, 201);
    assert_eq!(get(program.port, "/livez", &[]).status, 200);
    wait_until_lines_are_lost(&program);
    assert_eq!(program.terminate_unread().code(), Some(0));
}

#[test]
fn a_log_at_the_limit_of_file_sizes_does_not_affect_requests() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    // `ulimit -f` counts blocks of 512 or 1,024 bytes, depending on the shell.
    log.as_file().set_len(256 << 20).expect("a sparse file");
    let variables = [("RUST_LOG", "info"), ("LOG", log.path().to_str().expect("Unicode"))];
    let program = Program::start_after("ulimit -f 262144 && exec 2>>\"$LOG\"", &variables);
    let new = json!({"productId": "PROD-001", "quantity": 1, "customerId": "ann"});
    assert_eq!(post(program.port, "/orders", &[], &new).status, 201);
    wait_until_lines_are_lost(&program);
    assert_eq!(program.terminate_unread().code(), Some(0));
}

#[test]
fn a_blocked_log_does_not_affect_requests() {
    let program = Program::start_with(&["--nodes", "1"], &[("RUST_LOG", "info")]);
    // Each request logs more than 100 bytes, and a pipe has a capacity of 64 KiB (pipe(7)).
    for _ in 0..700 {
        assert_eq!(get(program.port, "/livez", &[]).status, 200);
    }
    assert_eq!(program.terminate_unread().code(), Some(0));
}

#[test]
fn errors_name_ports_in_use_and_invalid_options() {
    let program = Program::start();
    let port = program.port.to_string();
    let (code, output) = run_to_end(&["--nodes", "1"], &[("PORT", &port)]);
    assert_eq!(code, 1, "{output}");
    assert!(output.contains(&format!(":{port}: ")) && output.contains("PORT"), "{output}");
    let (code, output) = run_to_end(&[], &[("PORT", "99999")]);
    assert!(code == 1 && output.contains("`99999`"), "{output}");
    for options in [&["--nodes", "4"][..], &["--node", "1"], &["--nodes"]] {
        let (code, output) = run_to_end(options, &[]);
        assert_eq!(code, 2, "{options:?}");
        assert!(output.contains("--nodes"), "{output}");
    }
}

#[test]
fn options_that_conflict_with_the_demo_are_rejected() {
    for options in [&["--kills", "2"][..], &["--demo", "--memory"], &["--demo", "dump"]] {
        let (code, output) = run_to_end(options, &[]);
        assert_eq!(code, 2, "{options:?}: {output}");
    }
}

#[test]
fn a_server_does_not_run_open_if_a_variable_was_meant_to_close_it() {
    for (name, value, why) in [
        ("CATGA__HTTP__TOKENS__ISSUER", "x", "set both"),
        ("CATGA__HTTP__TOKENS__ISSUER", "", "is blank"),
        ("CATGA__HTTP__API_KEYS__FILE", " ", "is blank"),
        ("CATGA__HTTP__API_KEYS__PREFIX", "", "is blank"),
        ("catga_http_api_keys_file", "x", "has no effect"),
        ("CATGA_CONFIG", "", "is blank"),
    ] {
        let (code, output) = run_to_end(&["--nodes", "1"], &[("PORT", "0"), (name, value)]);
        assert!(code == 1 && output.contains(name) && output.contains(why), "{output}");
    }
}

#[test]
fn a_node_that_holds_its_jobs_says_so() {
    let program = Program::start_with(&["--nodes", "1"], &[("CATGA_HOLD_JOBS", " True ")]);
    let health = get(program.port, "/health", &[]).body;
    assert_eq!(health["findings"][0]["code"], "jobs-held", "{health}");
}

#[test]
fn invalid_variables_are_named_and_blank_ones_ignored() {
    for (name, value) in [
        ("DATA_DIR", "\"/data\""),
        ("DATA_DIR", "$HOME/data"),
        ("BACKUP_DIR", "'/backups'"),
        ("ADMIN_TOKEN", " "),
        ("CATGA_HOLD_JOBS", "maybe"),
    ] {
        let (code, output) = run_to_end(&["--nodes", "1"], &[("PORT", "0"), (name, value)]);
        assert!(code == 1 && output.contains(name), "{name}={value}: {output}");
    }
    let blank = ["BACKUP_DIR", "BACKUP_KEEP", "BIND", "NODE_ID", "TOKIO_WORKER_THREADS"];
    let blank = blank.map(|name| (name, " "));
    let token = ("ADMIN_TOKEN", "0123456789abcdef\n");
    let program = Program::start_with(&["--nodes", "1"], &[&blank[..], &[token]].concat());
    let operator = [("Authorization", "Bearer 0123456789abcdef")];
    let backup = post(program.port, "/cluster/backup", &operator, &json!({}));
    let why = backup.body["detail"].as_str().expect("a reason");
    assert!(backup.status == 404 && why.contains("set BACKUP_DIR"), "{backup:?}");
}

#[test]
fn the_log_has_the_data_directory_and_the_durability() {
    let (status, log) = Program::start_with(&["--memory"], &[]).terminate();
    assert!(status.success() && log.contains("nothing is stored"), "{log}");
    let (_, log) = Program::start().terminate();
    assert!(log.contains("node1") && log.contains("power-loss"), "{log}");
}

#[test]
fn doctor_checks_the_machine_without_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let doctor = |data: &Path| {
        let mut command = Command::new(PROGRAM);
        command.args(["doctor", "--nodes", "1"]).env("DATA_DIR", data);
        let output = command.output().expect("the program runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let data = dir.path().join("node1");
    let (code, output) = doctor(&data);
    assert_eq!((code, output.lines().count()), (Some(0), 7), "{output}");
    assert!(!data.exists(), "doctor must not create it");
    let file = dir.path().join("file");
    File::create(&file).expect("made");
    let (code, output) = doctor(&file);
    assert_eq!(code, Some(1), "{output}");
    assert!(output.contains("ERROR    file system: "), "{output}");
}

fn demo(data: &Path) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(["--nodes", "1", "--demo", "--kills", "2"]);
    command.env("DATA_DIR", data).env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

#[test]
fn the_demo_reports_kills_and_lost_orders() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut demo = demo(&dir.path().join("node1"));
    let shown = demo.args(["--orders", "400"]).output().expect("the demo runs");
    let report = String::from_utf8_lossy(&shown.stdout);
    let output = String::from_utf8_lossy(&shown.stderr);
    assert!(shown.status.success(), "{report} {output}");
    let rows: Vec<Vec<&str>> =
        report.lines().map(|line| line.split_whitespace().collect()).collect();
    for row in [&["kills", "(SIGKILL)", "2"][..], &["lost", "0"], &["duplicated", "0"]] {
        assert!(rows.iter().any(|found| found.starts_with(row)), "{row:?}: {report}");
    }
}

#[test]
fn a_killed_demo_leaves_no_process_behind() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("node1");
    let mut runner = demo(&data);
    let runner = runner.args(["--orders", "80000"]).stdout(Stdio::null()).stderr(Stdio::null());
    let mut runner = runner.spawn().expect("the demo runs");
    let is_free = || File::open(data.join("lock")).is_ok_and(|lock| lock.try_lock().is_ok());
    WAIT.blocking_until("the service locks its data directory", || {
        data.join("identity").exists() && !is_free()
    });
    runner.kill().expect("the node is killed");
    runner.wait().expect("the process exits");
    WAIT.blocking_until("the data directory is unlocked", is_free);
}
