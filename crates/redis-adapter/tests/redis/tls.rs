use catga_redis_adapter::Redis;
use catga_servers::Certificates;
use catga_tape::StoreError;
use futures_util::StreamExt;

use crate::log::{assert_unusable, record, server, store};

#[tokio::test]
async fn both_sides_verify_their_certificates() {
    let mut server = server(&[]);
    let (port, files, others) = (server.port(), Certificates::generate(), Certificates::generate());
    let [ca, certificate, key] = files.of_server();
    let tls = format!("tls-cert-file {certificate}\ntls-key-file {key}\ntls-ca-cert-file {ca}");
    server.set(&["port 0", &format!("tls-port {port}"), &tls]);
    server.restart().expect("restarted");

    let url = |host: &str, of: &Certificates, ca: &str| {
        let ca = of.path(ca);
        format!("rediss://{host}:{port}?cacert={}&cert={certificate}&key={key}", ca.display())
    };
    let tape = store(&url("127.0.0.1", &files, "windows-ca.pem")).create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    assert_eq!(tape.read(0).next().await, Some(Ok((1, record(1)))));

    assert_unusable(
        store(&url("localhost", &files, "ca.pem")).pointer().await,
        "not valid for name",
    );
    assert_unusable(
        store(&url("127.0.0.1", &others, "ca.pem")).pointer().await,
        "invalid peer certificate",
    );
    assert_unusable(Redis::new(url("127.0.0.1", &files, "none.pem")).store("orders"), "none.pem");
    let anonymous = store(&format!("rediss://127.0.0.1:{port}?cacert={ca}")).pointer().await;
    assert!(anonymous.is_err(), "the server requires a client certificate");
    let plain = store(&server.url()).pointer().await;
    assert!(
        matches!(&plain, Err(StoreError::Unavailable(why)) if why.contains("rediss://")),
        "{plain:?}"
    );
}
