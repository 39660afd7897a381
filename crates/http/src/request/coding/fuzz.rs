use std::io::Write;

use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use catga_fuzz::{Choices, CountingAllocator, allocated};
use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

use super::{CODINGS_MAX, CodingError, decode};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The limit of a decompressed body.
const LIMIT: usize = 4096;

fn encode(coding: usize, bytes: &[u8]) -> (&'static str, Vec<u8>) {
    let all = "a Vec accepts all bytes";
    match coding {
        0 => ("identity", bytes.to_vec()),
        1 => {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(bytes).expect(all);
            ("gzip", encoder.finish().expect(all))
        }
        2 => {
            let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(bytes).expect(all);
            ("deflate", encoder.finish().expect(all))
        }
        _ => {
            let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(bytes).expect(all);
            ("deflate", encoder.finish().expect(all))
        }
    }
}

/// Memory stays bounded, however large the decompressed body would be.
#[test]
fn a_compressed_body_is_restored_or_rejected() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let body = choices.bytes(64).repeat(choices.below(1000));
        let (mut bytes, mut headers, mut largest) = (body.clone(), HeaderMap::new(), body.len());
        for _ in 0..choices.below(CODINGS_MAX) {
            let (name, encoded) = encode(choices.below(4), &bytes);
            headers.append("content-encoding", HeaderValue::from_static(name));
            bytes = encoded;
            largest = largest.max(bytes.len());
        }
        let sent = bytes.clone();
        if choices.flip() {
            choices.change(&mut bytes);
        }
        let is_changed = sent != bytes;
        let bytes = Bytes::from(bytes);
        let (read, took) = allocated(|| decode(&headers, bytes, LIMIT));
        assert!(took.largest <= 64 << 10, "{took:?}");
        match read {
            Ok(read) if !is_changed => assert_eq!(read, body),
            Err(CodingError::TooLarge(_)) if !is_changed => assert!(largest > LIMIT),
            Err(other) if !is_changed => panic!("{other:?}"),
            _ => {}
        }
    });
}
