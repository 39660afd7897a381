//! The commands for the dashboard, and what the launcher and the nodes print about it.

use serde_json::Value;

use crate::http::get;
use crate::program::{PROGRAM, Program, command, run};

#[test]
fn a_link_works_at_each_node_until_it_is_revoked_and_no_log_contains_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (runner, output) = Program::start_all(&dir);
    let at = format!("http://localhost:{}", runner.port);
    assert!(!output.contains("pass="), "{output}");
    let advice =
        output.split('`').find(|part| part.contains(" dashboard --at ")).expect("a command");
    let advised = command("sh", &["-c", advice], &[], None).output().expect("it runs");
    let link = format!("{at}/cluster/dashboard/#pass=");
    assert!(advised.stdout.starts_with(link.as_bytes()), "{advice}: {advised:?}");
    let operate = |arguments: &str| {
        let arguments: Vec<_> = arguments.split(' ').chain(["--at", &at]).collect();
        let ended = command(PROGRAM, &arguments, &[], Some(dir.path())).output().expect("it runs");
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8(ended.stdout).expect("UTF-8 output")
    };
    let pass = operate("dashboard --name anna --for 2d --url https://ops.example/eu/shop/ -o json");
    let pass: Value = serde_json::from_str(&pass).expect("JSON");
    let [id, secret, link] =
        ["id", "pass", "link"].map(|field| pass[field].as_str().expect("a text"));
    assert_eq!(link, format!("https://ops.example/eu/shop/cluster/dashboard/#pass={secret}"));
    let header = [("Catga-Pass", secret)];
    assert_eq!(get(runner.port_of(3), "/cluster/whoami", &header).body["program"], "order-cluster");
    let retried = crate::http::post(runner.port, "/cluster/sends/a/retry", &header, &Value::Null);
    assert_eq!(retried.status, 404);

    assert!(operate("passes").contains(id));
    operate(&format!("passes revoke {id}"));
    assert_eq!(get(runner.port, "/cluster/whoami", &header).body["code"], "pass-revoked");
    for wrong in [["--for", "8d"], ["--role", "admin"], ["--url", "ops.example"]] {
        assert_eq!(run(&["dashboard", wrong[0], wrong[1]], &[], dir.path()).0, 2, "{wrong:?}");
    }
    runner.terminate();
    let log = std::fs::read_to_string(dir.path().join("node1.log")).expect("a log");
    let is_change = |line: &str| line.contains("anna") && line.contains("/cluster/sends/a/retry");
    assert!(log.lines().any(is_change) && !log.contains(secret), "{log}");
}
