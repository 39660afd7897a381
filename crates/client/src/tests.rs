//! The client with servers of hyper. The program `client_tools` tests it with OpenSSL and Tinyproxy.

mod fixture;
#[cfg(feature = "redirects")]
mod redirects;

use std::time::Duration;

use self::fixture::{closed_port, connector, post, proxies, server};
use crate::{Client, Error};

#[tokio::test]
async fn each_failure_has_its_own_error() {
    let client = Client::new(connector());
    let url = server().await;
    let (closed, _socket) = closed_port();
    let text = post(&client, &format!("{url}/307?/")).await.expect("a response");
    assert!(text.starts_with("307 POST") && text.contains(r#""user-agent": "catga/"#), "{text}");
    assert!(matches!(post(&client, &closed).await, Err(Error::NotSent(_))));
    let too_large = Error::TooLarge { status: http::StatusCode::OK, bytes_max: 9 };
    assert_eq!(post(&client.clone().body_bytes_max(9), &url).await, Err(too_large));
    let limit = Duration::from_millis(1);
    let late = post(&client.timeout(limit), &format!("{url}/silent")).await;
    assert_eq!(late, Err(Error::TimedOut(limit)));
}

#[test]
fn the_variables_choose_the_proxy_of_a_url() {
    let chosen = |variables: &[(&str, &str)], url: &str| {
        proxies(variables).for_url(&url.parse().expect("a URL")).map(ToString::to_string)
    };
    let all = [("https_proxy", " "), ("HTTPS_PROXY", "a:1\r"), ("ALL_PROXY", "http://b")];
    assert_eq!(chosen(&all, "https://x").as_deref(), Some("the proxy a:1 of HTTPS_PROXY"));
    assert_eq!(chosen(&all, "http://x").as_deref(), Some("the proxy b:80 of ALL_PROXY"));
    assert_eq!(chosen(&[("ALL_PROXY", "socks5://b")], "https://x"), None);
    for url in ["https://localhost", "https://127.0.0.2", "http://[::1]"] {
        assert_eq!(chosen(&all, url), None, "{url}");
    }
    assert_eq!(chosen(&[("HTTP_PROXY", "localhost:1")], "http://localhost"), None);
    for (exceptions, url, is_direct) in [
        ("example.com", "https://login.Example.com", true),
        ("example.com", "https://badexample.com", false),
        ("x, .example.com", "https://example.com", true),
        ("x *.example.com", "https://login.example.com", true),
        ("login:8443", "https://login:8443", true),
        ("login:8443", "https://login", false),
        ("10.0.0.0/8", "https://10.1.2.3", true),
        ("fd00::1", "https://[fd00::1]", true),
        ("[fd00::1]:443", "https://[fd00::1]", true),
        ("*", "https://10.1.2.3", true),
    ] {
        let variables = [("HTTPS_PROXY", "a:1"), ("no_proxy", exceptions)];
        assert_eq!(chosen(&variables, url).is_none(), is_direct, "{exceptions}: {url}");
    }
}
