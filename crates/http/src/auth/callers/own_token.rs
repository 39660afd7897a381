//! Takes a token from `Authorization` or from a session cookie, and asks a function of the program for its caller.

use axum::http::request::Parts;
use catga_host::BoxFuture;
use catga_runtime::Node;
use utoipa::openapi::security::{ApiKey, ApiKeyValue, Http, HttpAuthScheme, SecurityScheme};

use super::authenticator::run_authenticator;
use super::selection::Selection;
use super::{
    AuthenticationError, CredentialPlace, Found, Principal, Tenants, Throttle, Verifier, token_of,
};
use crate::auth::access::AccessError;
use crate::auth::session_cookie::{SessionCookie, token_in};

/// The function of the program that returns the caller of a token.
pub(super) type CheckToken = Box<
    dyn Fn(Node, String) -> BoxFuture<'static, Result<Principal, AuthenticationError>>
        + Send
        + Sync,
>;

pub(super) struct SchemeVerifier {
    node: Node,
    scheme: &'static str,
    expected: String,
    check: CheckToken,
}

impl SchemeVerifier {
    /// # Errors
    /// When no client could send `scheme`.
    pub(super) fn start(
        node: &Node,
        scheme: &'static str,
        check: CheckToken,
    ) -> Result<Self, String> {
        // The characters of a token in RFC 9110, 5.6.2.
        let is_allowed =
            |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        if scheme.is_empty() || !scheme.bytes().all(is_allowed) {
            return Err(format!(
                "the scheme {scheme:?} of `Authentication::token` must be one word, such as \"Bearer\" or \"Token\""
            ));
        }
        let expected = format!("a token of this service as `Authorization: {scheme} …`");
        Ok(Self { node: node.clone(), scheme, expected, check })
    }
}

impl Verifier for SchemeVerifier {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(check_token(
            &self.node,
            &self.check,
            token_of(self.scheme, &request.headers),
            throttle,
        ))
    }

    fn expected(&self) -> &str {
        &self.expected
    }

    fn selection(&self) -> Option<Selection> {
        Some(Selection { rules: self.scheme.to_ascii_lowercase(), ..Selection::default() })
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        let Some(scheme) = self.own_scheme() else {
            return ("callers", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
        };
        // The type `http` is meant for registered schemes. With a key, Swagger UI can send any other.
        let description = format!("The word `{scheme}`, a space, and the token");
        let header = ApiKeyValue::with_description("Authorization", &description);
        ("callers", SecurityScheme::ApiKey(ApiKey::Header(header)))
    }

    fn own_scheme(&self) -> Option<&'static str> {
        (!self.scheme.eq_ignore_ascii_case("Bearer")).then_some(self.scheme)
    }

    fn place(&self) -> CredentialPlace {
        CredentialPlace::Authorization
    }

    fn tenants(&self) -> Tenants {
        Tenants::Unknown
    }
}

pub(super) struct CookieVerifier {
    node: Node,
    cookie: SessionCookie,
    expected: String,
    check: CheckToken,
}

impl CookieVerifier {
    /// # Errors
    /// When browsers would not keep `cookie`.
    pub(super) fn start(
        node: &Node,
        cookie: SessionCookie,
        check: CheckToken,
    ) -> Result<Self, String> {
        if let Some(fault) = cookie.fault() {
            return Err(fault);
        }
        let expected = format!("the cookie `{}` of a login", cookie.secure_name());
        Ok(Self { node: node.clone(), cookie, expected, check })
    }
}

impl Verifier for CookieVerifier {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(check_token(
            &self.node,
            &self.check,
            token_in(self.cookie.name, request),
            throttle,
        ))
    }

    fn expected(&self) -> &str {
        &self.expected
    }

    fn selection(&self) -> Option<Selection> {
        Some(Selection { rules: self.expected.clone(), ..Selection::default() })
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        let description = "The token of a session, which a login sets";
        let cookie = ApiKeyValue::with_description(self.cookie.secure_name().as_str(), description);
        ("sessionCookie", SecurityScheme::ApiKey(ApiKey::Cookie(cookie)))
    }

    fn own_scheme(&self) -> Option<&'static str> {
        // Each 401 needs a challenge (RFC 9110, 15.5.2), and no scheme is registered for cookies.
        Some("Cookie")
    }

    fn place(&self) -> CredentialPlace {
        CredentialPlace::Cookie(self.cookie.name)
    }

    fn tenants(&self) -> Tenants {
        Tenants::Unknown
    }
}

async fn check_token(
    node: &Node,
    check: &CheckToken,
    token: Option<&str>,
    throttle: Throttle<'_>,
) -> Result<Found, AccessError> {
    let Some(token) = token else { return Ok(Found::Nothing) };
    throttle()?;
    let find_caller = move || async move { check(node.clone(), token.to_owned()).await.map(Some) };
    run_authenticator(node, find_caller).await
}
