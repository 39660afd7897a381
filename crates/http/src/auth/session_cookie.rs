//! Reads the cookie of a session from a request, and writes the headers that set and clear it.

#[cfg(test)]
mod fuzz;

use std::time::Duration;

use axum::http::HeaderValue;
use axum::http::header::COOKIE;
use axum::http::request::Parts;
use cookie::{Cookie, SameSite};

use super::secret_token::SecretToken;

/// Browsers take such a cookie only by HTTPS and for one host, so that a subdomain cannot plant a session.
const HOST_PREFIX: &str = "__Host-";

/// The cookie that has the token of a session.
///
/// [`Route::sets_cookie`](crate::Route::sets_cookie) sets it, [`Authentication::cookie`](crate::Authentication::cookie)
/// authenticates by it, and [`Route::clears_cookie`](crate::Route::clears_cookie) removes it.
///
/// It has the attributes `HttpOnly`, `Secure`, `SameSite=Lax` and `Path=/`, and its name gets the prefix `__Host-`.
/// So it needs HTTPS. Chrome, Firefox and curl also accept it from `http://localhost`, but Safari does not.
///
/// ```
/// use std::time::Duration;
///
/// use catga::http::SessionCookie;
///
/// const SESSION: SessionCookie = SessionCookie::new("session").max_age(Duration::from_hours(14 * 24));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct SessionCookie {
    pub(crate) name: &'static str,
    max_age: Option<Duration>,
    is_strict: bool,
}

/// What the successful response of a route does to a cookie.
#[derive(Clone, Debug)]
pub(crate) struct CookieChange {
    pub(crate) cookie: SessionCookie,
    /// The field of the command that gets the new token; none if the route clears the cookie.
    pub(crate) token_field: Option<String>,
}

impl SessionCookie {
    /// A cookie that the browser keeps until it is closed. `name` consists of ASCII letters, digits, `-`, `_` and `.`.
    pub const fn new(name: &'static str) -> Self {
        Self { name, max_age: None, is_strict: false }
    }

    /// Lets the browser keep the cookie for this time. The authenticator must still end the session, since a client
    /// may keep its token.
    pub const fn max_age(mut self, time: Duration) -> Self {
        self.max_age = Some(time);
        self
    }

    /// Sets `SameSite=Strict`: the browser sends no cookie when the user follows a link from another site.
    pub const fn strict(mut self) -> Self {
        self.is_strict = true;
        self
    }

    /// Returns why browsers would not keep this cookie.
    pub(crate) fn fault(self) -> Option<String> {
        let name = self.name;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_empty() || name.starts_with("__") || !name.bytes().all(is_allowed) {
            return Some(format!(
                "the name {name:?} of a `SessionCookie` must be one word without a prefix, such as \"session\""
            ));
        }
        let is_too_short = self.max_age.is_some_and(|time| time.as_secs() == 0);
        is_too_short
            .then(|| format!("the `max_age` of the cookie `{name}` must be a second or more"))
    }

    /// The name by which browsers know the cookie.
    pub(crate) fn secure_name(self) -> String {
        format!("{HOST_PREFIX}{}", self.name)
    }

    /// The value of `Set-Cookie` that gives the client this `token`.
    pub(crate) fn setting(self, token: &SecretToken) -> Option<HeaderValue> {
        self.line(token.expose(), self.max_age)
    }

    /// The values of `Set-Cookie` that remove the cookie from the client.
    pub(crate) fn clearing(self) -> Vec<HeaderValue> {
        Vec::from_iter(self.line("", Some(Duration::ZERO)))
    }

    /// None only for a name with a [`fault`](Self::fault), with which no server starts.
    fn line(self, value: &str, max_age: Option<Duration>) -> Option<HeaderValue> {
        let name = self.secure_name();
        let same_site = if self.is_strict { SameSite::Strict } else { SameSite::Lax };
        let mut cookie = Cookie::build((name, value))
            .http_only(true)
            .same_site(same_site)
            .secure(true)
            .path("/");
        if let Some(time) = max_age {
            cookie = cookie.max_age(time.try_into().unwrap_or(cookie::time::Duration::MAX));
        }
        let mut line = HeaderValue::try_from(cookie.build().to_string()).ok()?;
        line.set_sensitive(true);
        Some(line)
    }
}

/// The token that `request` has in the session cookie `name`.
pub(crate) fn token_in<'a>(name: &str, request: &'a Parts) -> Option<&'a str> {
    // Split as bytes, since a cookie of another program on this host need not be text.
    let lines = request.headers.get_all(COOKIE).into_iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut cookies = pairs.filter_map(|pair| Cookie::parse(str::from_utf8(pair).ok()?).ok());
    let cookie = cookies.find(|cookie| cookie.name().strip_prefix(HOST_PREFIX) == Some(name))?;
    cookie.value_raw().filter(|value| !value.is_empty())
}
