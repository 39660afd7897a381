use super::{closed_port, connector, post, server};
use crate::redirects::refusal;
use crate::{Client, Error};

#[tokio::test]
async fn only_the_same_origin_gets_credentials_and_no_body_is_dropped() {
    let url = server().await;
    let other = server().await;
    let (closed, _socket) = closed_port();
    let client = Client::new(connector()).follow_redirects();
    let post = async |path: &str| post(&client, &format!("{url}/{path}")).await;
    for (path, has_key) in [("308?/", true), (&format!("307?{other}/307?{url}"), false)] {
        let text = post(path).await.expect("a response");
        assert!(text.starts_with("200 POST") && text.contains("an order"), "{text}");
        assert_eq!(text.contains("key-1"), has_key, "{text}");
    }
    assert!(post("303?/").await.is_ok_and(|text| text.starts_with("200 GET")));
    for (path, cause) in
        [("302?/", "drops the body"), ("loop", "ten other"), (&format!("307?{closed}"), "refused")]
    {
        let failed = post(path).await;
        assert!(matches!(&failed, Err(Error::Redirect(why)) if why.contains(cause)), "{failed:?}");
    }
}

#[test]
fn no_redirect_leaves_tls_or_enters_this_machine() {
    for (from, to, expected) in [
        ("https://a", "https://b", None),
        ("http://a", "https://b", None),
        ("http://a", "http://a:81", None),
        ("https://a", "http://a", Some("without TLS")),
        ("https://localhost", "http://localhost", Some("without TLS")),
        ("http://localhost", "http://a", Some("without TLS")),
        ("https://a", "https://[::1]", Some("which is this machine")),
    ] {
        let [from, to] = [from, to].map(|url| url.parse().expect("a URL"));
        assert_eq!(refusal(&from, &to), expected, "{from} to {to}");
    }
}
