use std::fmt;

use axum::http::Uri;

use super::PATH_PREFIX;

/// The URL of a node or a load balancer, without credentials and without a final `/`.
#[derive(Clone)]
pub(super) struct NodeUrl(String);

impl NodeUrl {
    /// Reads at least one URL. Commas and blanks separate them.
    pub(super) fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        // The text is not quoted, since these parts may hold a secret.
        if text.contains(['@', '?', '#']) {
            return Err(
                "the URL of an application must have no user, password, query or fragment; \
                        its credential is an API key"
                    .to_owned(),
            );
        }
        let urls = text.split(|char: char| char == ',' || char.is_whitespace());
        let urls: Vec<_> =
            urls.filter(|url| !url.is_empty()).map(Self::parse).collect::<Result<_, _>>()?;
        if urls.is_empty() {
            Err("the URL of the application is empty".to_owned())
        } else {
            Ok(urls)
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let read = || {
            let url: Uri = text.parse().ok()?;
            let scheme = url.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
            let authority = url.authority()?;
            let path = url.path().trim_end_matches('/');
            let has_valid_port = authority.port().is_some() || authority == authority.host();
            (!authority.host().is_empty() && has_valid_port)
                .then(|| Self(format!("{scheme}://{authority}{path}")))
        };
        read().ok_or_else(|| {
            format!("{text:?} is not the URL of an application, such as http://payments:5001")
        })
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is_tls(&self) -> bool {
        self.0.starts_with("https:")
    }

    /// The URL of a call of the message `name`.
    pub(super) fn of_call(&self, name: &str) -> Result<Uri, String> {
        catga_calls::check_message(name)?;
        Uri::try_from([&self.0, PATH_PREFIX, name].concat()).map_err(|why| format!("{self}: {why}"))
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
