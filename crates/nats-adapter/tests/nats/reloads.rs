//! Servers whose settings change while clients run.

use std::fs;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use catga_nats_adapter::NatsOptions;
use catga_servers::Nats;
use catga_tape::{StoreError, WriteError};
use futures_util::StreamExt;
use serde_json::json;

use crate::fixture::{STREAM, courier, operate, record, tape, wait_until};

/// Replaces `from` in the configuration of the server, and waits until the server has read it.
pub(crate) async fn reload(server: &mut Nats, from: &str, to: &str) {
    let reloads =
        |server: &Nats| server.log_text().expect("a log").matches("Reloaded server").count();
    let (path, before) = (server.dir().join("nats.conf"), reloads(server));
    fs::write(&path, fs::read_to_string(&path).expect("read").replace(from, to)).expect("written");
    let signal = format!("kill -HUP {}", server.pid().expect("it runs"));
    assert!(Command::new("sh").args(["-c", &signal]).status().expect("a shell").success());
    wait_until(async || (reloads(server) > before).then_some(())).await;
}

#[tokio::test]
async fn subscriptions_return_with_their_permission() {
    let (right, wrong) = (r#"subscribe: ">""#, r#"subscribe: "other""#);
    let users = format!(
        "authorization {{ users: [{{ user: app, password: secret, permissions: {{ {right} }} }}] }}"
    );
    let mut server = Nats::start(&users).expect("NATS");
    let options = NatsOptions::new(server.url()).user("app", "secret");
    let (tape, node) =
        (tape(options.clone()).await, courier(options, "node").await.expect("it serves"));
    let call = || node.call(node.address(), record(1), Duration::from_millis(500));
    assert_eq!(tape.write(1, vec![record(1)]).await, Ok(()));
    assert_eq!(tape.read(0).next().await, Some(Ok((1, record(1)))));

    reload(&mut server, right, wrong).await;
    assert!(call().await.is_err());
    reload(&mut server, wrong, right).await;
    wait_until(async || call().await.ok()).await;
    wait_until(async || tape.ends().await.ok()).await;
    wait_until(async || tape.read(0).next().await?.ok()).await;
}

#[tokio::test]
async fn a_record_beyond_a_lowered_limit_is_refused_with_the_cause() {
    let mut server = Nats::start("max_payload: 1MB").expect("NATS");
    let tape = tape(server.url()).await;
    let refusal = async |bytes: usize| match tape.write(1, vec![Bytes::from(vec![7; bytes])]).await
    {
        Err(WriteError::Rejected(StoreError::Unusable(why))) => Some(why),
        other => other.map(|()| panic!("the record is stored")).ok(),
    };
    reload(&mut server, "1MB", "64KB").await;
    assert!(wait_until(async || refusal(200_000).await).await.contains("max_payload"));
    assert!((60_000..65_536).contains(&tape.properties().record_bytes_max));

    let mut info = operate(&server.url(), &format!("STREAM.INFO.{STREAM}"), json!({})).await;
    info["config"]["max_msg_size"] = json!(2000);
    operate(&server.url(), &format!("STREAM.UPDATE.{STREAM}"), info["config"].take()).await;
    assert!(wait_until(async || refusal(10_000).await).await.contains("raise the max_msg_size"));
    assert_eq!(
        tape.properties().record_bytes_max,
        5000,
        "the log must see that it cannot repeat it"
    );
    assert_eq!(tape.write(1, vec![record(1)]).await, Ok(()));
}
