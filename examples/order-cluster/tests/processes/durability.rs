//! A deployment serves only on a journal that keeps its orders.

use serde_json::json;

use crate::http::{get, post};
use crate::program::{Program, run_to_end};

/// Without this variable, the node does not know that cargo has started it.
const DEPLOYED: (&str, &str) = ("CARGO_MANIFEST_DIR", "");

const ONE_NODE: &[&str] = &["--nodes", "1"];

#[cfg(target_os = "linux")]
#[test]
fn a_data_directory_in_memory_needs_the_setting_that_the_refusal_names() {
    let dir = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let data_dir = ("DATA_DIR", dir.path().to_str().expect("a path of letters"));
    let (code, output) = run_to_end(ONE_NODE, &[DEPLOYED, data_dir, ("PORT", "0")]);
    assert_eq!(code, 1, "{output}");
    assert!(output.contains("tmpfs") && output.contains("DURABILITY_MIN=process-end"), "{output}");

    let accepted = ("DURABILITY_MIN", "process-end");
    let program = Program::start_with(ONE_NODE, &[DEPLOYED, data_dir, accepted]);
    let order = json!({"productId": "PROD-001", "quantity": 2, "customerId": "ann"});
    assert_eq!(post(program.port, "/orders", &[], &order).status, 201);
    let status = get(program.port, "/cluster/status", &[]).body;
    assert_eq!(status["durability"]["survives"], "process-end");
}

#[test]
fn a_misspelled_list_of_members_stops_the_start() {
    let misspelled = ("CLUSTER_MEMBER", "http://localhost:5001");
    let (code, output) = run_to_end(ONE_NODE, &[misspelled, ("PORT", "0")]);
    assert!(code == 1 && output.contains("name it CLUSTER_MEMBERS"), "{output}");
}
