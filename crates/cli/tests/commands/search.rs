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
fn tables_show_what_fails_on_another_node() {
    let finding = json!({
        "code": "delivery-failing", "parameters": {"subscriber": "mail"}, "node": "b", "sinceMs": 0, "blocking": false,
    });
    let items =
        ["mail", "bill"].map(|name| json!({"name": name, "each": "cluster", "state": "idle"}));
    let all = json!({
        "items": items, "findings": [finding], "state": "serving", "unasked": 0, "nodes": [], "nowMs": 0,
        "askedNode": "a", "term": 1, "log": "raft", "survives": "failover", "engineVersion": 1, "isChanging": false,
        "node": "a",
    });
    let url = serve(all, Value::Null);
    for (command, shown) in
        [("subscribers list", "delivery-failing"), ("subscribers list", "not-on-this-node")]
    {
        let arguments = Vec::from_iter(command.split(' ').chain(["--at", &url]));
        let output = catga(&arguments, Path::new("unused"));
        assert!(String::from_utf8_lossy(&output.stdout).contains(shown), "{output:?}");
    }
}

/// A page of `history find` that has found nothing, except for `fields`.
fn page(fields: Value) -> Value {
    let empty = json!({"streams": [], "sagas": [], "sends": [], "events": [], "complete": false, "examined": 0});
    with(empty, fields)
}

fn with(mut object: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().expect("fields") {
        object[name] = value.clone();
    }
    object
}

fn saga(key: &str) -> Value {
    json!({
        "command": "place", "key": key, "state": "waiting", "began": "2026-11-21T09:30:00Z", "version": 1,
        "actions": [], "awaits": [],
    })
}

fn order() -> Value {
    json!({"stream": "order/7", "version": 1, "event": "placed", "at": "2026-11-21T09:30:00Z", "position": "p"})
}

#[test]
fn a_table_shows_what_has_matched_also_in_the_reply_of_a_later_release() {
    let saga = with(saga("a"), json!({"matched": "cents: 7", "state": "dreaming", "mood": "calm"}));
    let found = page(json!({"sagas": [saga]}));
    let url = serve(found.clone(), Value::Null);
    let arguments = ["history", "find", "7", "--at", &url];
    let output = catga(&arguments, Path::new("unused"));
    assert!(String::from_utf8_lossy(&output.stdout).contains("cents: 7"), "{output:?}");
    assert_eq!(json_of(&arguments, Path::new("unused")), found);
}

#[test]
fn a_search_goes_on_from_a_stream_to_its_saga() {
    let first = page(json!({"streams": [order()], "examined": 5, "next": "9_9"}));
    let url = serve(first, page(json!({"sagas": [saga("a")], "events": [order()], "examined": 1})));
    assert_eq!(
        json_of(&["history", "find", "7", "--at", &url], Path::new("unused")),
        page(json!({"streams": [order()], "sagas": [saga("a")], "events": [], "examined": 6}))
    );
}

#[test]
fn a_search_goes_on_while_sagas_are_left_although_it_has_skipped_all_so_far() {
    for (next, key) in [("9_9", json!("a")), ("0_9/remind_7", Value::Null)] {
        let first = page(json!({"streams": [order()], "examined": 0, "next": next}));
        let url = serve(first, page(json!({"sagas": [saga("a")], "examined": 1})));
        let found = json_of(&["history", "find", "7", "--at", &url], Path::new("unused"));
        assert_eq!(found["sagas"][0]["key"], key, "{next}");
    }
}

#[test]
fn a_saga_with_the_key_does_not_hide_the_other_matches() {
    let short = page(json!({"sagas": [saga("450")], "next": "start"}));
    let whole = page(json!({"sagas": [saga("450"), saga("a")], "correlated": order()}));
    let url = serve(short, whole.clone());
    assert_eq!(json_of(&["history", "find", "450", "--at", &url], Path::new("unused")), whole);
}
