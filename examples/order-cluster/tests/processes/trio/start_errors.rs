//! Starts that fail because of ports, options, variables or the data of another node.

use super::*;

#[test]
fn errors_name_a_port_in_use() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = free_port(3);
    let taken = first + 1;
    let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, taken)).expect("a port");
    let (code, output) = run(&["--port", &first.to_string()], &[], dir.path());
    assert_eq!(code, 1, "{output}");
    for part in ["node2", &taken.to_string(), "--port", "DATA_DIR"] {
        assert!(output.contains(part), "no {part}: {output}");
    }
    let first = first.to_string();
    let taken = taken.to_string();
    let node = dir.path().join("alone");
    let (code, output) = run(&["--port", &first], &[("PORT", &taken)], &node);
    assert_eq!(code, 1, "{output}");
    assert!(
        output.contains(&taken) && output.contains("another program listens there"),
        "{output}"
    );
}

#[test]
fn directories_in_use_are_noticed_before_a_node_starts() {
    let dir = tempfile::tempdir().expect("a directory");
    let _locks = ["node1", "node2", "node3"].map(|node| {
        fs::create_dir(dir.path().join(node)).expect("a directory");
        let lock = fs::File::create(dir.path().join(node).join("lock")).expect("a file");
        lock.try_lock().expect("it is new");
        lock
    });
    let (code, output) = run(&["--port", &free_port(3).to_string()], &[], dir.path());
    assert!(code == 1 && output.contains("in use") && output.contains("DATA_DIR="), "{output}");
    assert!(!dir.path().join("node1.log").exists(), "a node was started: {output}");
}

#[test]
fn errors_of_unknown_members_name_the_variables_to_set() {
    const PUBLIC: (&str, &str) = ("HTTP_PUBLIC", "true");
    let dir = tempfile::tempdir().expect("a directory");
    for (variables, parts) in [
        (&[("NODE_ID", "node4")][..], &["NODE_ID", "`node4`", "node3", "--nodes 1"][..]),
        (&[("PORT", "http")], &["PORT", "`http`", "from 0 to 65535"]),
        (&[("PORT", "99999")], &["PORT", "`99999`", "from 0 to 65535"]),
        (&[("PORT", "5004")], &["PORT", "5004", "5001, 5002 and 5003", "--port"]),
        (&[("NODE_ID", "node1"), ("PORT", "5002")], &["NODE_ID", "`node1`", "PORT", "node2"]),
        (&[("CLUSTER_MEMBERS", "http://here")], &["CLUSTER_MEMBERS", "`http://here`", "a port"]),
        (&[("CLUSTER_MEMBERS", "http://10.0.0.1:65535,http://10.0.0.2:65535")], &["set NODE_ID"]),
        (&[("BIND", "0.0.0.0")], &["authenticates no callers", "HTTP_PUBLIC=true"]),
        (&[("BIND", "0.0.0.0"), PUBLIC], &["BIND", "NODE_ID", "127.0.0.1"]),
        (&[("NODE_ID", "node1"), ("BIND", "here")], &["BIND", "`here`", "an IP address"]),
        (&[("NODE_ID", "node1"), ("BIND", "0.0.0.0"), PUBLIC], &["CLUSTER_SECRET"]),
        (&[("NODE_ID", "node1"), ("CLUSTER_SECRET", "short")], &["secret", "16 bytes"]),
    ] {
        let (code, output) = run(&[], variables, dir.path());
        assert_eq!(code, 1, "{variables:?}: {output}");
        for part in parts {
            assert!(output.contains(part), "{variables:?}: no {part}: {output}");
        }
        assert!(!dir.path().join("identity").exists(), "{variables:?} created a directory");
    }
    for options in [&["--nodes", "2"][..], &["--nodes", "3", "--memory"], &["--port", "0"]] {
        let (code, output) = run(options, &[], dir.path());
        assert_eq!(code, 2, "{options:?}: {output}");
        assert!(output.contains(options[0]), "{options:?}: {output}");
    }
}

#[test]
fn a_single_node_rejects_options_for_clusters() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = dir.path().join("node");
    for name in [
        "CLUSTER_ADDRESS",
        "CLUSTER_MEMBERS",
        "CLUSTER_SECRET",
        "CLUSTER_TLS_CA",
        "CLUSTER_TLS_CA_KEY",
        "CLUSTER_TLS_CERT",
        "CLUSTER_TLS_KEY",
    ] {
        for alone in [&["--nodes", "1"][..], &["--memory"], &["--nodes", "1", "--demo"]] {
            let (code, output) = run(alone, &[(name, "first.invalid:5001")], &node);
            assert!(code == 1 && output.contains(name), "{name}: {output}");
            assert!(output.contains("peers") && output.contains("--nodes 1"), "{name}: {output}");
        }
    }
    for option in [&["--join"][..], &["--tls", "certificates"]] {
        let options = [&["--nodes", "1"], option].concat();
        let variables = [("NODE_ID", "node4"), ("PORT", "5004")];
        let (code, output) = run(&options, &variables, &node);
        assert!(code == 2 && output.contains(option[0]) && output.contains("peers"), "{output}");
    }
    for (value, node_options) in
        [("new", &["--nodes", "1"][..]), ("1", &["--memory"]), ("99", &["--nodes", "1"])]
    {
        let (code, output) = run(node_options, &[("ENGINE_VERSION_MAX", value)], &node);
        assert!(code == 1 && output.contains("ENGINE_VERSION_MAX"), "{node_options:?}: {output}");
    }
    let missing = dir.path().join("none");
    let (code, output) = run(&["--tls", missing.to_str().expect("UTF-8")], &[], &node);
    assert!(code == 1 && output.contains("order-cluster certificates"), "{output}");
    assert!(!node.exists(), "no directory was created");
}

#[test]
fn invalid_variables_are_reported_before_data_is_opened() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = dir.path().join("node");
    let file = dir.path().join("file");
    fs::write(&file, "no directory").expect("written");
    let below = file.join("backups");
    for backups in [&file, &below] {
        let variables = [
            ("NODE_ID", "node1"),
            ("ADMIN_TOKEN", "short"),
            ("BACKUP_KEEP", "some"),
            ("KEYS_MAX", "many"),
            ("DRAIN_WAIT", "soon"),
            ("BACKUP_DIR", backups.to_str().expect("UTF-8")),
        ];
        for options in [&["--nodes", "1"][..], &[]] {
            let (code, output) = run(options, &variables, &node);
            assert_eq!(code, 1, "{output}");
            let parts = ["ADMIN_TOKEN", "16", "BACKUP_KEEP", "`some`", "BACKUP_DIR", "file"];
            for part in parts.into_iter().chain(["KEYS_MAX", "`many`", "DRAIN_WAIT"]) {
                assert!(output.contains(part), "{options:?}: no {part}: {output}");
            }
            assert!(!node.exists(), "the data directory was created: {output}");
        }
    }
    let (code, output) =
        run(&["--nodes", "1"], &[("ADMIN_TOKEN", "0123456789abcdef\u{e4}")], &node);
    assert!(code == 1 && output.contains("header") && !node.exists(), "{output}");
}

#[test]
fn data_of_another_node_or_cluster_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut runner, _) = Program::start_all(&dir);
    order(runner.port_of(1), "a-1");
    runner.signal("-TERM");
    assert!(runner.wait().0.success());
    let first = runner.port.to_string();
    let error_of = |options: &[&str], variables: &[(&str, &str)], dir: &std::path::Path| {
        let (code, output) = run(&[&["--port", &*first], options].concat(), variables, dir);
        assert_eq!(code, 1, "{variables:?}: {output}");
        output
    };

    let output = error_of(&[], &[("NODE_ID", "node1")], &dir.path().join("node2"));
    assert!(output.contains("`node1`") && output.contains("`node2`"), "another node: {output}");
    let output = error_of(&["--nodes", "1"], &[], &dir.path().join("node1"));
    assert!(output.contains("that of a node in a cluster"), "alone: {output}");

    let other = tempfile::tempdir().expect("a directory");
    let node = other.path().join("node1");
    create_other_cluster(&node);
    let output = error_of(&[], &[("NODE_ID", "node1")], &node);
    assert!(output.contains("`other`") && output.contains("`order-cluster`"), "{output}");
    // The runner names the node with the error.
    let output = error_of(&[], &[], other.path());
    for part in ["node1 ended", "`other`", "a directory of its own"] {
        assert!(output.contains(part), "no {part}: {output}");
    }
}

/// Creates the data directory of a node in another cluster.
fn create_other_cluster(dir: &std::path::Path) {
    let run = async {
        let member = format!("http://localhost:{}", free_port(3));
        let cluster = Cluster::new("other", [member]).name("node1").data_dir(dir);
        let node = Catga::builder().cluster(cluster).start().await.expect("the node starts");
        node.shutdown().await;
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(run);
}
