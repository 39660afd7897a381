//! Encodings and compression of bodies.

use std::io::Write;

use axum::body::Body;
use axum::http::Request;
use catga::Limits;
use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use tower::ServiceExt;

use crate::app::TestApp;
use crate::client::complete;
use crate::order_routes::{start, start_with};

const ORDER: &str = r#"{"customerId":"C","items":[{"productId":"P","quantity":1}]}"#;

/// The status, the detail of the problem, and the accepted codings.
async fn sent(shop: &TestApp, codings: &[&str], body: Vec<u8>) -> (u16, String, Option<String>) {
    let mut request = Request::post("/orders").header("content-type", "application/json");
    for coding in codings {
        request = request.header("content-encoding", *coding);
    }
    let request = request.body(Body::from(body)).expect("a request");
    let got = complete(shop.app.clone().oneshot(request).await.expect("it never fails")).await;
    let detail = got.json()["detail"].as_str().unwrap_or_default().to_owned();
    (got.status.as_u16(), detail, got.header("accept-encoding").map(str::to_owned))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).expect("a Vec takes all");
    encoder.finish().expect("a Vec takes all")
}

fn zlib(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).expect("a Vec takes all");
    encoder.finish().expect("a Vec takes all")
}

fn deflate(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).expect("a Vec takes all");
    encoder.finish().expect("a Vec takes all")
}

#[tokio::test]
async fn a_byte_order_mark_is_ignored_and_other_encodings_are_reported() {
    let shop = start().await;
    let got = shop.send("POST /orders", &[], &format!("\u{feff}{ORDER}")).await;
    assert_eq!(got.status, 201, "{got:?}");
    let utf16 =
        |bytes: fn(u16) -> [u8; 2]| ORDER.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    let utf32 = ORDER.chars().flat_map(|char| u32::from(char).to_be_bytes()).collect();
    let latin1 = ORDER.replace('C', "\u{e9}").chars().map(|char| char as u8).collect();
    for body in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), utf32, latin1] {
        let (status, detail, _) = sent(&shop, &[], body).await;
        assert_eq!((status, &*detail), (400, "the body is not JSON: it is not text in UTF-8"));
    }
}

#[tokio::test]
async fn a_compressed_body_is_decoded() {
    let shop = start().await;
    let order = ORDER.as_bytes();
    let cases: [(&[&str], Vec<u8>); 9] = [
        (&["gzip"], gzip(order)),
        (&["X-GZIP"], gzip(order)),
        (&["gzip"], [gzip(&order[..9]), gzip(&order[9..])].concat()),
        (&["deflate"], zlib(order)),
        (&["deflate"], deflate(order)),
        (&[" Deflate ,, gzip "], gzip(&zlib(order))),
        (&["deflate", "identity, gzip"], gzip(&zlib(order))),
        (&["identity"], order.to_vec()),
        (&["gzip"], gzip(&[b"\xef\xbb\xbf", order].concat())),
    ];
    for (codings, body) in cases {
        let (status, detail, _) = sent(&shop, codings, body).await;
        assert_eq!(status, 201, "{codings:?}: {detail}");
    }
    let what = "cannot decode the body as gzip: it does not match its `Content-Encoding`";
    for broken in [
        order.to_vec(),
        gzip(order)[..40].to_vec(),
        [gzip(order), b"more".to_vec()].concat(),
        // Each member needs another decoder, however small it is.
        [gzip(b"").repeat(1000), gzip(order)].concat(),
    ] {
        let (status, detail, _) = sent(&shop, &["gzip"], broken).await;
        assert_eq!((status, &*detail), (400, what));
    }
}

#[tokio::test]
async fn an_unsupported_coding_is_415_with_the_accepted_ones() {
    let shop = start().await;
    for codings in [&["br"][..], &["zstd"], &["gzip, br"], &["gzip", "gzip", "gzip,gzip,gzip"]] {
        let (status, detail, accepted) = sent(&shop, codings, gzip(ORDER.as_bytes())).await;
        assert_eq!((status, accepted.as_deref()), (415, Some("gzip, deflate")), "{detail}");
    }
    // Only a 415 for a coding has the header.
    let got = shop.send("POST /orders", &[("content-type", "text/plain")], "{}").await;
    assert_eq!((got.status.as_u16(), got.header("accept-encoding")), (415, None));
    // An empty body is not encoded.
    let got = shop.send("DELETE /orders/7", &[("content-encoding", "br")], "").await;
    assert_eq!(got.status, 204, "{got:?}");
}

#[tokio::test]
async fn a_body_that_is_too_large_when_decompressed_is_413() {
    let mut limits = Limits::default();
    limits.command_bytes = 4096;
    let shop = start_with(limits).await;
    let large = vec![b' '; 1 << 20];
    let twice = gzip(&gzip(&large));
    assert!(twice.len() < 4096);
    for (codings, body) in
        [("gzip", gzip(&large)), ("deflate", zlib(&large)), ("gzip, gzip", twice)]
    {
        let (status, detail, _) = sent(&shop, &[codings], body).await;
        let what = "the decompressed body is over the limit of 4096 bytes";
        assert_eq!((status, &*detail), (413, what), "{codings}");
    }
}

#[tokio::test]
async fn a_field_of_a_command_in_the_query_string_is_not_ignored() {
    let shop = start().await;
    let got = shop.send("POST /orders?customerId=D", &[], ORDER).await;
    assert_eq!(got.status, 400);
    assert!(got.errors()[0].starts_with("customerId: is in the query string"), "{got:?}");
    assert_eq!(shop.send("DELETE /orders/7?orderId=8", &[], "").await.status, 400);
    assert_eq!(shop.send("POST /orders?customerId=C&utm=1", &[], ORDER).await.status, 201);
    assert!(shop.send("DELETE /orders/7?orderId=7&utm=1", &[], "").await.status.is_success());
}
