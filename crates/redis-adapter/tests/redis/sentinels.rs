use catga_servers::{Certificates, Port, Redis as Server};
use catga_tape::StoreError;
use catga_virtual_host::Wait;
use futures_util::StreamExt;

use crate::log::{assert_unusable, record, server, store};

/// A sentinel that has had no processor for two seconds rests for half a minute.
const WAIT: Wait = Wait::secs(100);

/// The answer of `server`, whose password is `password`, in the format of `Debug`.
fn ask(server: &Server, password: &str, command: &str) -> String {
    let client = redis::Client::open(server.url().replace("//", &format!("//:{password}@")));
    let mut connection = client.and_then(|client| client.get_connection()).expect("connected");
    let answer = redis::Cmd::new()
        .arg(Vec::from_iter(command.split(' ')))
        .query::<redis::Value>(&mut connection);
    format!("{answer:?}")
}

fn sentinel(primary: &Server, settings: &[&str]) -> Server {
    let monitor = format!("sentinel monitor shop 127.0.0.1 {} 1", primary.port());
    Server::sentinel(&[&[&*monitor], settings].concat()).expect("a sentinel")
}

#[tokio::test]
async fn a_tape_goes_on_at_the_replica_that_a_sentinel_has_promoted() {
    let mut primary = server(&["requirepass secret", "repl-diskless-sync-delay 0"]);
    let follows = format!("replicaof 127.0.0.1 {}", primary.port());
    let replica = server(&["requirepass secret", "masterauth secret", &follows]);
    WAIT.until_async("it has a copy", async || {
        ask(&replica, "secret", "info").contains("link_status:up")
    })
    .await;
    let settings = [
        "sentinel auth-pass shop secret",
        "sentinel down-after-milliseconds shop 1000",
        "sentinel failover-timeout shop 3000",
    ];
    let (sentinel, down) = (sentinel(&primary, &settings), Port::reserve().expect("a port"));
    let address = format!(
        "127.0.0.1:{},127.0.0.1:{},serviceName=shop,password=secret",
        down.number(),
        sentinel.port()
    );
    let tape = store(&format!("{address},defaultDatabase=2")).create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    let has_record = || ask(&replica, "secret", "info keyspace").contains("db2:keys=1");
    let is_known = || ask(&sentinel, "", "sentinel replicas shop").contains("\"ok\"");
    let offset = |server: &Server| {
        ask(server, "secret", "info replication")
            .split("master_repl_offset:")
            .nth(1)
            .and_then(|rest| rest.split('\\').next()?.parse::<u64>().ok())
    };
    let written = offset(&primary).expect("an offset");
    WAIT.until_async("the replica is ready", async || {
        has_record() && is_known() && offset(&replica) >= Some(written)
    })
    .await;

    primary.kill().expect("killed");
    WAIT.until_async("the replica is used", async || tape.ends().await.is_ok()).await;
    tape.write(2, vec![record(2)]).await.expect("written");
    let records = tape.read(0).take(2).collect::<Vec<_>>().await;
    assert_eq!(records, [Ok((1, record(1))), Ok((2, record(2)))]);
}

#[tokio::test]
async fn a_former_primary_that_still_runs_is_left_by_the_word_of_any_sentinel() {
    let (former, next) = (server(&[]), server(&[]));
    let (mut named, learnt) = (sentinel(&former, &[]), sentinel(&former, &[]));
    let store = store(&format!("redis+sentinel://127.0.0.1:{}/shop", named.port()));
    assert_eq!(store.swap_pointer(0, record(1)).await, Ok(true));
    let mut records = store.create(1).await.expect("created").read(0);
    let is_asked = || ask(&learnt, "", "client list").contains("cmd=sentinel|sentinels");
    WAIT.until_async("the other sentinel is asked too", async || is_asked()).await;

    named.kill().expect("killed");
    ask(&learnt, "", "sentinel remove shop");
    ask(&learnt, "", &format!("sentinel monitor shop 127.0.0.1 {} 1", next.port()));
    WAIT.until_async("the next primary is used", async || store.pointer().await == Ok(None)).await;
    assert!(matches!(records.next().await, Some(Err(_))));
}

#[tokio::test]
async fn sentinels_have_their_own_password_and_tls() {
    let (primary, files, port) = (
        server(&["requirepass secret"]),
        Certificates::generate(),
        Port::reserve().expect("a port"),
    );
    let ([_, certificate, key], port) = (files.of_server(), port.number());
    let tls = format!(
        "tls-port {port}\ntls-cert-file {certificate}\ntls-key-file {key}\ntls-auth-clients no"
    );
    let users = "requirepass secret\nuser app on >other-secret +sentinel|get-master-addr-by-name";
    let sentinel = sentinel(&primary, &["sentinel auth-pass shop secret", users, &tls]);
    let plain = format!("127.0.0.1:{},serviceName=shop,password=secret", sentinel.port());
    let secure = format!(
        "localhost:{port},serviceName=shop,password=secret,sentinelSsl=true,cacert={certificate}"
    );
    for address in [
        plain.clone(),
        format!("{plain},sentinelUser=app,sentinelPassword=other-secret"),
        format!("{secure},sslHost=127.0.0.1"),
    ] {
        assert_eq!(store(&address).pointer().await, Ok(None), "{address}");
    }
    for (address, expected) in [
        (secure, "check `sslHost`"),
        (
            format!("{plain},sentinelPassword=not-secret"),
            "check `sentinelUser` and `sentinelPassword`",
        ),
        (format!("{plain},serviceName=other"), "knows no service `other`"),
        (plain.replace(",serviceName=shop", ""), "add `serviceName=NAME`"),
        (
            format!("127.0.0.1:{},serviceName=shop,password=secret", primary.port()),
            "it is no sentinel",
        ),
    ] {
        assert_unusable(store(&address).pointer().await, expected);
    }
    drop(sentinel);
    let down = store(&plain).pointer().await;
    assert!(
        matches!(&down, Err(StoreError::Unavailable(why)) if why.contains("cannot reach the sentinel")),
        "{down:?}"
    );
}
