//! Credentials, TLS, permissions, and servers that cannot be used.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use catga_nats_adapter::NatsOptions;
use catga_servers::{Certificates, Nats, Port};
use catga_tape::StoreError;
use futures_util::StreamExt;
use nkeys::KeyPair;
use serde_json::{Value, json};

use crate::fixture::{courier, record, store, tape, unusable, wait_until};

/// The settings of a server, which may `verify` the certificates of clients.
pub(crate) fn tls_settings(files: &Certificates, verify: bool) -> String {
    let [ca, own, key] = files.of_server();
    format!(
        "tls {{ ca_file: {ca:?}, cert_file: {own:?}, key_file: {key:?}, verify: {verify}, timeout: 30 }}"
    )
}

#[tokio::test]
async fn a_server_that_is_down_is_unavailable() {
    let port = Port::reserve().expect("a port");
    let url = format!("nats://127.0.0.1:{}", port.number());
    let expected = format!(
        "cannot reach NATS at {url} (connection refused): start it with nats-server -js, or set Nats__Url"
    );
    let error = NatsOptions::new(&url).connect().await.expect_err("it is down");
    assert_eq!(error, StoreError::Unavailable(expected));

    let server = Nats::start("").expect("NATS");
    let pointer = store(format!("{url}, {}", server.url())).await.pointer().await;
    assert_eq!(pointer, Ok(None), "one server of the list is enough");
}

#[tokio::test]
async fn wrong_credentials_are_final_and_not_shown() {
    let server = Nats::start("authorization { user: app, password: \"p@ss,word\" }").expect("NATS");
    let options = NatsOptions::new(server.url());
    let refused = unusable(options.clone().user("app", "secret").connect().await);
    assert_eq!(refused, "NATS refuses the user \"app\": check Nats__User and Nats__Password");
    assert!(unusable(options.connect().await).starts_with("NATS requires credentials"));
    let store = store(format!("nats://app:p%40ss%2Cword@127.0.0.1:{}", server.port())).await;
    assert_eq!(store.pointer().await, Ok(None));
    assert!(!format!("{store} {store:?}").contains("word"));

    let server = Nats::start("authorization { token: secret }").expect("NATS");
    let options = NatsOptions::new(server.url());
    let refused = unusable(options.clone().token("other").connect().await);
    assert_eq!(refused, "NATS refuses the token: check Nats__Token");
    options.token("secret").connect().await.expect("it is the right one");
}

/// A JWT about `subject`, as `nsc` issues it.
fn jwt(issuer: &KeyPair, subject: &KeyPair, nats: Value) -> String {
    let encoded = |value: Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let claims =
        json!({ "iss": issuer.public_key(), "sub": subject.public_key(), "iat": 1, "nats": nats });
    let signed =
        format!("{}.{}", encoded(json!({ "typ": "JWT", "alg": "ed25519-nkey" })), encoded(claims));
    format!(
        "{signed}.{}",
        BASE64_URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes()).expect("signed"))
    )
}

#[tokio::test]
async fn a_credentials_file_logs_in_to_an_account() {
    let operator = KeyPair::new_operator();
    let [system, with, without] = [(); 3].map(|()| KeyPair::new_account());
    let accounts = [(&system, 0), (&with, -1), (&without, 0)].map(|(account, disk)| {
        let limits =
            json!({ "conn": -1, "subs": -1, "data": -1, "payload": -1, "disk_storage": disk });
        let claims = json!({ "type": "account", "version": 2, "limits": limits });
        format!("{}: {:?}", account.public_key(), jwt(&operator, account, claims))
    });
    let settings = format!(
        "operator: {:?}\nsystem_account: {}\nresolver: MEMORY\nresolver_preload {{ {} }}",
        jwt(&operator, &operator, json!({ "type": "operator", "version": 2 })),
        system.public_key(),
        accounts.join(", ")
    );
    let mut server = Nats::start(&settings).expect("NATS");
    let path = server.dir().join("app.creds");
    let options = NatsOptions::new(server.url()).credentials_file(&path);
    assert!(unusable(options.connect().await).ends_with("check Nats__Credentials"));
    let issue = |account| {
        let user = KeyPair::new_user();
        let claims = json!({ "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1 });
        let parts = [
            ("NATS USER JWT", jwt(account, &user, claims)),
            ("USER NKEY SEED", user.seed().expect("a seed")),
        ];
        let parts = parts.map(|(name, text)| {
            format!("-----BEGIN {name}-----\r\n{text}\r\n------END {name}------\r\n")
        });
        fs::write(&path, parts.join("\r\n")).expect("written");
    };
    issue(&with);
    assert_eq!(tape(options.clone()).await.write(1, vec![record(1)]).await, Ok(()));
    issue(&without);
    let running = store(options.clone()).await;
    assert!(unusable(running.pointer().await).contains("JetStream is off"));
    // The next connection reads the renewed file.
    issue(&with);
    server.restart().expect("restarted");
    wait_until(async || running.open(1).await.ok()).await;
    fs::write(&path, "-----BEGIN NATS USER JWT-----\na.b.c\n------END NATS USER JWT------")
        .expect("written");
    assert!(unusable(options.connect().await).contains("it has no valid seed"));
    let unknown = KeyPair::new_account();
    issue(&unknown);
    assert!(unusable(options.connect().await).starts_with("NATS refuses the credentials in"));
}

/// The workspace builds rustls with two providers, so the client panics unless one is installed.
#[tokio::test]
async fn a_server_may_demand_tls_that_the_options_do_not_name() {
    let server = Nats::start(&tls_settings(&Certificates::generate(), false)).expect("NATS");
    let error = NatsOptions::new(server.url()).connect().await.expect_err("an unknown CA");
    assert!(error.to_string().contains("invalid peer certificate"), "{error}");
}

#[tokio::test]
async fn tls_verifies_both_ends() {
    let (certificates, others) = (Certificates::generate(), Certificates::generate());
    let server = Nats::start(&tls_settings(&certificates, true)).expect("NATS");
    let identity = |of: &Certificates| {
        NatsOptions::new(server.url()).tls_identity(of.path("client.pem"), of.path("client.key"))
    };
    for ca in ["ca.pem", "windows-ca.pem", "server.pem"] {
        let valid = identity(&certificates).tls_ca(certificates.path(ca));
        assert_eq!(store(valid).await.pointer().await, Ok(None));
    }

    let plain = Nats::start("").expect("NATS");
    for (options, cause) in [
        (identity(&certificates).tls_ca(others.path("ca.pem")), "invalid peer certificate"),
        (identity(&certificates).tls_ca(others.path("windows-ca.pem")), "invalid peer certificate"),
        (identity(&certificates).tls_ca(others.path("client.key")), "holds no certificate"),
        (identity(&certificates).tls_ca(others.path("missing")), "missing"),
        (NatsOptions::new(plain.url().replace("nats:", "tls:")), "does not offer TLS"),
    ] {
        let error = unusable(options.connect().await);
        assert!(error.contains(cause) && error.contains("Nats__TlsCa"), "{error}");
    }
    // The server may reset the connection before its alert is read.
    assert!(identity(&others).tls_ca(certificates.path("ca.pem")).connect().await.is_err());
}

#[tokio::test]
async fn the_documented_permissions_are_enough_and_a_missing_one_is_named() {
    let server = Nats::start(
        r#"authorization { users: [
            { user: app, password: secret, permissions: {
                publish: ["catga.orders.>", "_INBOX.>", "$JS.API.>", "$JS.FC.>"],
                subscribe: ["catga.orders.>", "_INBOX.>"] } },
            { user: guest, password: secret, permissions: { publish: "guest.>", subscribe: "_INBOX.>" } },
        ] }"#,
    );
    let server = server.expect("NATS");
    let user = |name| NatsOptions::new(server.url()).user(name, "secret");
    let tape = tape(user("app")).await;
    // More than the first window of flow control.
    assert_eq!(tape.write(1, vec![vec![0; 500_000].into(); 8]).await, Ok(()));
    let records: Vec<_> =
        tape.read(0).take(8).map(|record| record.map(|(place, _)| place)).collect().await;
    assert_eq!(records.last(), Some(&Ok(8)));
    courier(user("app"), "node").await.expect("it serves");

    let guest = store(user("guest")).await;
    let (pointer, served) = tokio::join!(guest.pointer(), courier(user("guest"), "node"));
    assert!(unusable(pointer).contains("Permissions Violation for Publish to \"$JS.API."));
    assert!(unusable(served).contains("Permissions Violation"));
}

#[tokio::test]
async fn a_server_without_jetstream_is_final() {
    let server = Nats::start("jetstream: false").expect("NATS");
    assert_eq!(
        unusable(store(server.url()).await.pointer().await),
        "NATS answers, but JetStream is off: start it with -js, or enable it for this account"
    );
    courier(server.url(), "node").await.expect("requests between nodes need no JetStream");
}

#[tokio::test]
async fn an_old_server_holds_no_journal() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let url = listener.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept()?;
        socket.write_all(
            b"INFO {\"version\":\"2.10.29\",\"jetstream\":true,\"max_payload\":1024}\r\n",
        )?;
        for line in BufReader::new(&socket).lines() {
            if line? == "PING" {
                (&socket).write_all(b"PONG\r\n")?;
            }
        }
        std::io::Result::Ok(())
    });
    let store = store(url).await;
    assert!(unusable(store.pointer().await).contains("has version 2.10.29"));
    assert!(unusable(store.create(1).await).contains("upgrade it to 2.12.6"));
}
