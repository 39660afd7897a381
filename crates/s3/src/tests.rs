//! Each test names its own servers for S3, for STS and for the metadata of the instance.

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use catga_host::Environment;
use catga_journal::{ObjectError, Objects};
use catga_servers::HttpStub;

use crate::S3;
use crate::bucket::Bucket;

const URL: &str = "s3://backups/shop";

const KEY: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "key-1"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];

fn bucket_at(stub: &HttpStub, url: &str, variables: &[(&str, &str)]) -> Bucket {
    let own = stub.url();
    let servers = [("AWS_ENDPOINT_URL", &*own), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*own)];
    Bucket::new(S3::new(url).variables(servers.iter().chain(variables).copied().collect()))
}

fn answering(status: &'static str, code: &str) -> HttpStub {
    let body = format!(
        "<Error><Code>{code}</Code><Message>hunter2</Message><Token>hunter2</Token></Error>"
    );
    HttpStub::start(move |_, _| HttpStub::response(status, &body)).expect("a port")
}

#[test]
fn wrong_options_are_named_without_a_request() {
    let (sender, requests) = mpsc::channel();
    let stub = HttpStub::start(move |head, _| {
        sender.send(head.to_owned()).expect("the test runs");
        HttpStub::response("403 Forbidden", "")
    });
    let stub = stub.expect("a port");
    let check = |url: &str, variables: &[(&str, &str)], expected: &str| {
        let why = bucket_at(&stub, url, variables).list("").expect_err(expected).to_string();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    };
    check(URL, &[], "there are no credentials");
    check(
        URL,
        &[("AWS_EC2_METADATA_DISABLED", "True"), (KEY[0].0, " ")],
        "there are no credentials",
    );
    check(URL, &KEY[1..], "also needs AWS_ACCESS_KEY_ID");
    check(URL, &[KEY[0], (KEY[1].0, "'hunter2'")], "in quotes");
    check(URL, &[("AWS_ROLE_ARN", "role")], "also needs AWS_WEB_IDENTITY_TOKEN_FILE");
    check(URL, &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &stub.url())], "TOKEN_FILE");
    check(URL, &[("AWS_DEFAULT_REGION", "EU West")], "not a region");
    check(
        URL,
        &[("AWS_ENDPOINT_URL_S3", &stub.url().replace("//", "//a:hunter2@"))],
        "without credentials",
    );
    check(URL, &[("AWS_ENDPOINT_URL", &stub.url().replace("http://", ""))], "must be a URL");
    check(URL, &[KEY[0], KEY[1], ("AWS_CA_BUNDLE", "/no/such.pem")], "AWS_CA_BUNDLE");
    check(URL, &[KEY[0], KEY[1], ("AWS_CHECKSUM_ALGORITHM", "md4")], "md4");
    check(URL, &[KEY[0], KEY[1], ("AWS_SERVER_SIDE_ENCRYPTION", "rot13")], "rot13");
    check("s3://a:hunter2@backups", &KEY, "no credentials");
    check("s3:/backups", &KEY, "s3://BUCKET/PREFIX");
    check("s3://server:9000/backups", &KEY, "AWS_ENDPOINT_URL");
    check("s3://backups/../other", &KEY, "the prefix");
    assert_eq!(requests.try_recv().ok(), None);
}

#[test]
fn http_to_another_machine_must_be_allowed() {
    let with = |allowed| {
        let variables = [("AWS_ENDPOINT_URL", "http://s3.invalid"), ("AWS_ALLOW_HTTP", allowed)];
        S3::new(URL).variables(Environment::from_iter(variables)).chosen_endpoint()
    };
    assert!(with("").is_err_and(|why| why.to_string().contains("AWS_ALLOW_HTTP=true")));
    assert!(with("true").is_ok());
}

#[tokio::test]
async fn rejections_are_explained_without_secrets() {
    for (status, code, expected) in [
        ("501 Not Implemented", "", "rejects conditional writes"),
        ("400 Bad Request", "NotImplemented", "rejects conditional writes"),
        ("400 Bad Request", "ExpiredToken", "rejects the credentials"),
        ("403 Forbidden", "RequestTimeTooSkewed", "set its clock"),
        ("403 Forbidden", "InvalidObjectState", "archive storage class"),
        ("403 Forbidden", "AccessDenied", "set AWS_SERVER_SIDE_ENCRYPTION"),
        ("403 Forbidden", "PathStyleDomainForbidden", "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST"),
        ("404 Not Found", "", "check AWS_ENDPOINT_URL"),
        ("301 Moved\r\nx-amz-bucket-region: eu-west-1", "", "set AWS_REGION to \"eu-west-1\""),
    ] {
        let bucket = bucket_at(&answering(status, code), URL, &KEY);
        let why = bucket.create("a", Bytes::new()).await.expect_err(status).to_string();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    }
}

#[tokio::test]
async fn throttled_and_broken_requests_are_repeated() {
    let responses = vec![
        HttpStub::response("200 OK\r\netag: \"1\"", ""),
        HttpStub::response("503 Slow Down", ""),
        Vec::new(),
    ];
    let left = Arc::new(parking_lot::Mutex::new(responses));
    let responses = Arc::clone(&left);
    let stub = HttpStub::start(move |_, _| responses.lock().pop().unwrap_or_default());
    let bucket = bucket_at(&stub.expect("a port"), URL, &KEY);
    bucket.create("a", Bytes::new()).await.expect("the third attempt succeeds");
    assert!(left.lock().is_empty());
}

#[tokio::test]
async fn uploads_have_only_the_headers_that_the_variables_ask_for() {
    let (sender, requests) = mpsc::channel();
    let stub = HttpStub::start(move |head, _| {
        sender.send(head.to_owned()).expect("the test runs");
        HttpStub::response("200 OK\r\netag: \"1\"", "")
    });
    let stub = stub.expect("a port");
    let head_with = async |variables: &[(&'static str, &'static str)]| {
        let bucket = bucket_at(&stub, URL, &[&KEY[..], variables].concat());
        bucket.create("a", Bytes::from("a")).await.expect("created");
        requests.try_recv().expect("a request")
    };
    let standard = "AWS_REQUEST_CHECKSUM_CALCULATION";
    let plain =
        head_with(&[(standard, "when_required"), ("AWS_CONDITIONAL_PUT", "disabled")]).await;
    assert!(!plain.contains("checksum") && !plain.contains("encryption"), "{plain}");
    let head = head_with(&[
        (standard, "WHEN_SUPPORTED"),
        ("AWS_CHECKSUM_ALGORITHM", "crc64nvme"),
        ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
        ("AWS_SSE_KMS_KEY_ID", "key-7"),
        ("AWS_SSE_BUCKET_KEY_ENABLED", "true"),
    ])
    .await;
    for header in [
        "if-none-match: *",
        "x-amz-checksum-crc64nvme: ",
        "x-amz-server-side-encryption: aws:kms",
        "x-amz-server-side-encryption-aws-kms-key-id: key-7",
        "x-amz-server-side-encryption-bucket-key-enabled: true",
    ] {
        assert!(head.contains(header), "no {header} in {head}");
    }
}

#[test]
fn failed_lists_name_their_cause() {
    let body = "<R><CommonPrefixes><Prefix>shop//</Prefix></CommonPrefixes></R>";
    let stray = HttpStub::start(move |_, _| HttpStub::response("200 OK", body)).expect("a port");
    let nested = answering("404 Not Found", "NoSuchKey");
    for (stub, expected) in [(stray, "delete or rename"), (nested, "without the bucket")] {
        let why = bucket_at(&stub, URL, &KEY).list("").expect_err(expected).to_string();
        assert!(why.contains(expected), "{why}");
    }
}

/// Serves the credentials of each kind of role, and an object to their holder.
fn serve_roles(head: &str, _: &[u8]) -> Vec<u8> {
    let body = if head.starts_with("POST") && head.contains("WebIdentityToken=hunter2") {
        "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>role-key</AccessKeyId>\
         <SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken>\
         <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>"
    } else if head.contains("authorization: hunter2") || head.contains("security-credentials/shop")
    {
        r#"{"AccessKeyId":"role-key","SecretAccessKey":"s","Token":"session","Expiration":"2100-01-01T00:00:00Z"}"#
    } else if head.contains(" /latest/") {
        "shop"
    } else if head.contains("Credential=role-key/") && head.contains("security-token: session") {
        "object"
    } else {
        return HttpStub::response("403 Forbidden", "");
    };
    HttpStub::response("200 OK", body)
}

#[test]
fn roles_get_their_credentials() {
    let stub = HttpStub::start(serve_roles);
    let file = tempfile::NamedTempFile::new();
    let stub = stub.expect("a port");
    let file = file.expect("a file");
    std::fs::write(&file, "hunter2").expect("written");
    let url = stub.url();
    let token = file.path().to_str().expect("Unicode");
    let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", token), ("AWS_ROLE_ARN", "role")];
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
    ];
    let instance = [("AWS_EC2_METADATA_DISABLED", "false")];
    for variables in [&web[..], &container[..], &instance[..]] {
        assert_eq!(
            bucket_at(&stub, URL, variables).get("a", None).expect(variables[0].0),
            "object"
        );
    }
    let failed = bucket_at(&answering("404 Not Found", "NoSuchKey"), URL, &web).get("a", None);
    let Err(ObjectError::Denied(why)) = failed else { panic!("{failed:?}") };
    assert!(why.contains("AWS_ROLE_ARN") && !why.contains("hunter2"), "{why}");
}
