use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};

use serde_json::{Value, json};

use crate::http::post;
use crate::program::Program;

#[test]
fn a_slow_order_is_logged_as_json_and_its_spans_are_sent_before_the_exit() {
    let collector = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let endpoint = format!("http://{}", collector.local_addr().expect("an address"));
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*endpoint),
        ("OTEL_BSP_SCHEDULE_DELAY", "3600000"),
        ("SLOW_THRESHOLD", "0s"),
        ("LOG_FORMAT", "JSON"),
    ];
    let program = Program::start_with(&["--nodes", "1"], &variables);
    let new = json!({"productId": "PROD-001", "quantity": 1, "customerId": "private-ann"});
    assert_eq!(post(program.port, "/orders", &[], &new).status, 201);
    let collecting = std::thread::spawn(move || {
        let (mut stream, _) = collector.accept().expect("a connection");
        let mut request = vec![0];
        stream.read_exact(&mut request).expect("a request");
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").expect("sent");
        stream.read_to_end(&mut request).expect("the rest of the request");
        request
    });
    let (status, log) = program.terminate();
    assert!(status.success(), "{status} {log}");

    let mut lines = log.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    let slow = lines.rfind(|line| line["message"] == "slow command").expect("a slow command");
    assert!(lines.count() > 0 && !log.contains("private-ann"), "{log}");
    let stages = slow["stages"].as_str().expect("stages");
    assert!(["handler:", "sync:", "apply:"].iter().all(|stage| stages.contains(stage)), "{stages}");
    let trace = u128::from_str_radix(slow["trace_id"].as_str().expect("an id"), 16).expect("hex");
    let request = collecting.join().expect("a request");
    let has = |part: &[u8]| request.windows(part.len()).any(|window| window == part);
    assert!(has(&trace.to_be_bytes()) && has(b"POST /orders") && has(b"order-cluster"));
    assert!(!has(b"private-ann"));
}
