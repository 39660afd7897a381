use catga_servers::{Ca, Postgres as Server};
use catga_vocabulary::TableError;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    IsCa, KeyIdMethod, KeyPair, PKCS_ECDSA_P384_SHA384, RevokedCertParams, date_time_ymd,
};

use crate::table::{count, execute, open, query, server};

/// Starts a server with a certificate for `name`, and returns it with the file of its CA.
fn server_with_certificate(name: &str) -> Server {
    let mut server = server(&[]);
    let ca = Ca::new("a CA");
    let issued = ca.issue("server", &[name]);
    server.write("ca.pem", &format!("\u{feff}{}", ca.pem())).expect("written");
    server.write("server.pem", &issued.certificate).expect("written");
    server.write("key.pem", &issued.key).expect("written");
    server.stop().expect("stopped");
    server.set(&["ssl=on", "ssl_cert_file=../server.pem", "ssl_key_file=../key.pem"]);
    server.resume().expect("started");
    server
}

async fn connect(server: &Server, options: &str) -> Result<bool, String> {
    match open(&format!("{}?{options}", server.url())).await {
        Ok(store) => {
            let sql = "select ssl from pg_stat_ssl where pid = pg_backend_pid()";
            let rows = query(&*store, sql, Vec::new()).await.expect("read").read();
            Ok(rows.expect("one")[0])
        }
        Err(TableError::Unavailable(reason)) => Err(reason),
        Err(error) => panic!("{error:?}"),
    }
}

#[tokio::test]
async fn a_certificate_is_verified_as_far_as_the_mode_says() {
    let (named, other) = (server_with_certificate("127.0.0.1"), server_with_certificate("db"));
    let ca = |server: &Server| format!("sslrootcert={}", server.dir().join("ca.pem").display());
    assert_eq!(connect(&named, "sslmode=disable").await, Ok(false));
    assert_eq!(connect(&named, "").await, Ok(true), "the default prefers it");
    assert_eq!(connect(&named, "sslmode=require").await, Ok(true));
    assert_eq!(connect(&named, &format!("sslmode=verify-full&{}", ca(&named))).await, Ok(true));
    assert_eq!(connect(&other, &format!("sslmode=verify-ca&{}", ca(&other))).await, Ok(true));
    let copy =
        format!("sslmode=verify-full&sslrootcert={}", named.dir().join("server.pem").display());
    assert_eq!(connect(&named, &copy).await, Ok(true), "a copy of the certificate itself");

    let name = connect(&other, &format!("sslmode=verify-full&{}", ca(&other))).await;
    assert!(name.expect_err("another name").contains("not valid for name"));
    for mode in ["verify-ca", "verify-full", "require"] {
        let unknown = connect(&named, &format!("sslmode={mode}&{}", ca(&other))).await;
        let unknown = unknown.expect_err("another CA");
        assert!(unknown.contains("invalid peer certificate"), "{unknown}");
    }
}

#[tokio::test]
async fn a_server_without_tls_is_refused_if_the_url_asks_for_it() {
    let server = server(&[]);
    let refused = connect(&server, "sslmode=require").await.expect_err("it has no certificate");
    assert!(refused.ends_with("server does not support TLS"), "{refused}");
    assert_eq!(connect(&server, "sslmode=prefer").await, Ok(false));
    execute(&server, "select 1").await;
    assert_eq!(count(&*open(&server.url()).await.expect("opened")).await, Ok(0));
}

#[tokio::test]
async fn a_certificate_of_cloud_sql_is_verified_by_its_common_name_unless_it_is_revoked() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).expect("a key");
    let ca = CertifiedIssuer::self_signed(params, key).expect("a CA");
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
    params.distinguished_name.push(DnType::CommonName, "project:shop");
    params.serial_number = Some(7.into());
    let revoking = |serial: u64| {
        let (this_update, next_update) = (date_time_ymd(2020, 1, 1), date_time_ymd(2120, 1, 1));
        let revoked = RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update,
            next_update,
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&ca).and_then(|list| list.pem()).expect("a list")
    };
    let mut server = server(&[]);
    for (file, text) in [
        ("ca.pem", ca.pem()),
        ("server.pem", params.signed_by(&key, &ca).expect("signed").pem()),
        ("key.pem", key.serialize_pem()),
        ("other.crl", revoking(8)),
        ("12345678.r0", revoking(7)),
    ] {
        server.write(file, &text).expect("written");
    }
    server.set(&["ssl=on", "ssl_cert_file=../server.pem", "ssl_key_file=../key.pem"]);
    server.stop().and_then(|()| server.resume()).expect("restarted");

    let dir = server.dir().display();
    let base = format!(
        "hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={dir}/ca.pem&channel_binding=require"
    );
    let named = format!("{base}&host=project:shop");
    assert_eq!(connect(&server, &format!("{named}&sslcrl={dir}/other.crl")).await, Ok(true));
    for (options, expected) in [
        (format!("{base}&host=project:other"), "not valid for name"),
        (format!("{named}&sslcrl={dir}/12345678.r0"), "Revoked"),
        (format!("{named}&sslcrldir={dir}"), "Revoked"),
    ] {
        let why = connect(&server, &options).await.expect_err(&options);
        assert!(why.contains(expected), "{why}");
    }

    let renewed = format!("{}?{named}&sslcrl={dir}/other.crl", server.url());
    let store = open(&renewed).await.expect("it is not revoked");
    server.write("other.crl", &revoking(7)).expect("written");
    server.stop().and_then(|()| server.resume()).expect("restarted");
    // A query may still meet a former connection.
    let _ = query(&*store, "select 1", Vec::new()).await;
    assert!(query(&*store, "select 1", Vec::new()).await.is_err(), "it is revoked by now");
}
