//! A bucket on a real server of the S3 protocol.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Disk, Files, Open};
use catga_journal::conformance::check_objects;
use catga_journal::{Backups, ObjectError, Objects};
use catga_s3::S3;
use catga_servers::Seaweed;

fn bucket_of(options: S3) -> Arc<dyn Objects> {
    Arc::clone(Backups::from(options).objects().expect("a bucket"))
}

fn options(server: &Seaweed, url: &str) -> S3 {
    S3::new(url).variables(server.variables().into_iter().collect())
}

#[tokio::test]
async fn a_bucket_keeps_the_contract_with_any_prefix() {
    let server = Seaweed::start().expect("SeaweedFS");
    for url in ["s3://backups", "s3://backups/shop-2/", "s3://backups/shop", "s3://backups/ü b/c+d"]
    {
        check_objects(&*bucket_of(options(&server, url))).await.expect(url);
    }
}

#[tokio::test]
async fn no_failure_is_taken_for_a_missing_object() {
    let mut server = Seaweed::start().expect("SeaweedFS");
    let shop = options(&server, "s3://backups/shop");
    let errors = |options: S3| {
        let bucket = bucket_of(options);
        [bucket.list("").err(), bucket.get("a", None).err(), bucket.length("a").err()]
    };
    for error in errors(options(&server, "s3://missing/shop")) {
        assert!(matches!(error, Some(ObjectError::NoBucket(_))), "{error:?}");
    }
    for error in errors(shop.clone().credentials(Seaweed::KEY_ID, "wrong")) {
        assert!(matches!(error, Some(ObjectError::Denied(_))), "{error:?}");
    }
    server.freeze().expect("a signal");
    for error in errors(shop.timeout(Duration::from_millis(20))) {
        assert!(matches!(error, Some(ObjectError::Unavailable(_))), "{error:?}");
    }
}

#[tokio::test]
async fn a_large_file_is_uploaded_in_parts() {
    let (server, dir) =
        (Seaweed::start().expect("SeaweedFS"), tempfile::tempdir().expect("a directory"));
    let bucket = bucket_of(options(&server, "s3://backups/archive"));
    let file = Disk.open(&dir.path().join("file"), Open::Create).expect("a file");
    for times in [1, 1 << 20] {
        let bytes = b"segment".repeat(times);
        file.write_at(&bytes, 0).expect("written");
        bucket.upload("a", file.clone()).await.expect("uploaded");
        assert!(bucket.get("a", None).expect("it exists") == bytes);
    }
}
