//! Commands against prepared responses.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;

use serde_json::{Value, json};

use crate::{catga, json_of};

/// Answers with `last` if the request has a `from`. Returns the URL.
fn serve(first: Value, last: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            for line in lines.filter(|it| it.starts_with("GET")) {
                let page = if line.contains("from=") { &last } else { &first }.to_string();
                let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}", page.len());
                write!(&stream, "{head}\r\n\r\n{page}").expect("sent");
            }
        }
    });
    url
}

#[test]
fn tables_show_what_has_matched_and_what_fails_on_another_node() {
    let finding = json!({"code": "delivery-failing", "parameters": {"subscriber": "mail"}});
    let items = ["mail", "bill"].map(|name| json!({"name": name, "state": "idle"}));
    let all = json!({"items": items, "findings": [finding], "sagas": [{"matched": "cents: 7"}]});
    let url = serve(all, Value::Null);
    for (command, shown) in [
        ("subscribers list", "delivery-failing"),
        ("subscribers list", "not-on-this-node"),
        ("history find 7", "cents: 7"),
    ] {
        let arguments = Vec::from_iter(command.split(' ').chain(["--at", &url]));
        let output = catga(&arguments, Path::new("unused"));
        assert!(String::from_utf8_lossy(&output.stdout).contains(shown), "{output:?}");
    }
}

#[test]
fn a_search_goes_on_from_a_stream_to_its_saga() {
    let order = json!([{"stream": "order/7"}]);
    let first = json!({"streams": order, "events": [], "examined": 5, "next": "9_9"});
    let url = serve(first, json!({"sagas": [{"key": "a"}], "events": order, "examined": 1}));
    assert_eq!(
        json_of(&["history", "find", "7", "--at", &url], Path::new("unused")),
        json!({"streams": [{"stream": "order/7"}], "sagas": [{"key": "a"}], "events": [], "examined": 6})
    );
}

#[test]
fn a_search_goes_on_while_sagas_are_left_although_it_has_skipped_all_so_far() {
    for (next, key) in [("9_9", json!("a")), ("0_9/remind_7", Value::Null)] {
        let first = json!({"streams": [{"stream": "order/7"}], "examined": 0, "next": next});
        let url = serve(first, json!({"sagas": [{"key": "a"}], "events": [], "examined": 1}));
        let found = json_of(&["history", "find", "7", "--at", &url], Path::new("unused"));
        assert_eq!(found["sagas"][0]["key"], key, "{next}");
    }
}

#[test]
fn a_saga_with_the_key_does_not_hide_the_other_matches() {
    let short = json!({"sagas": [{"key": "450"}], "next": "start"});
    let whole = json!({"sagas": [{"key": "450"}, {"key": "a"}], "correlated": {"position": "p"}});
    let url = serve(short, whole.clone());
    assert_eq!(json_of(&["history", "find", "450", "--at", &url], Path::new("unused")), whole);
}
