use std::fs;

use catga_redis::Redis;
use catga_tape::StoreError;
use futures_util::StreamExt;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use crate::log::{assert_unusable, record, server, store};

#[tokio::test]
async fn both_sides_verify_their_certificates() {
    let mut server = server(&[]);
    let (dir, port) = (server.dir().to_owned(), server.port());
    let write = |name: &str, pem: String| fs::write(dir.join(name), pem).expect("written");
    let authority = |file: &str| {
        let (key, mut ca) = (KeyPair::generate().expect("a key"), CertificateParams::default());
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(rcgen::DnType::CommonName, file);
        write(file, ca.self_signed(&key).expect("signed").pem());
        Issuer::new(ca, key)
    };
    let (issuer, _) = (authority("ca.pem"), authority("other.pem"));
    let key = KeyPair::generate().expect("a key");
    let own = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
    write("cert.pem", own.signed_by(&key, &issuer).expect("signed").pem());
    write("key.pem", key.serialize_pem());
    let files = "tls-cert-file cert.pem\ntls-key-file key.pem\ntls-ca-cert-file ca.pem";
    server.set(&["port 0", &format!("tls-port {port}"), files]);
    server.restart().expect("restarted");

    let dir = dir.display();
    let url = |host: &str, ca: &str| {
        format!("rediss://{host}:{port}?cacert={dir}/{ca}&cert={dir}/cert.pem&key={dir}/key.pem")
    };
    let tape = store(&url("127.0.0.1", "ca.pem")).create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    assert_eq!(tape.read(0).next().await, Some(Ok((1, record(1)))));

    assert_unusable(store(&url("localhost", "ca.pem")).pointer().await, "not valid for name");
    assert_unusable(
        store(&url("127.0.0.1", "other.pem")).pointer().await,
        "invalid peer certificate",
    );
    assert_unusable(Redis::new(url("127.0.0.1", "none.pem")).store("orders"), "none.pem");
    let anonymous =
        store(&format!("rediss://127.0.0.1:{port}?cacert={dir}/ca.pem")).pointer().await;
    assert!(anonymous.is_err(), "the server requires a client certificate");
    let plain = store(&server.url()).pointer().await;
    assert!(
        matches!(&plain, Err(StoreError::Unavailable(why)) if why.contains("rediss://")),
        "{plain:?}"
    );
}
