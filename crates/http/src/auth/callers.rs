//! Authentication. It owns the kinds of credentials that a server accepts: a request goes in, and its principal comes
//! out.

mod api_keys;
mod authentication;
mod authenticator;
#[cfg(feature = "https")]
mod certificates;
mod configured;
mod own_token;
mod principal;
mod selection;
#[cfg(feature = "tokens")]
mod tokens;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use catga_host::{BoxFuture, Host};
use catga_runtime::Node;
use utoipa::openapi::security::SecurityScheme;

pub(crate) use self::api_keys::HEADER as API_KEY_HEADER;
pub use self::api_keys::{ApiKeys, ApiKeysError};
pub use self::authentication::Authentication;
pub use self::authenticator::{AuthenticationError, Authenticator};
#[cfg(feature = "https")]
pub use self::certificates::Certificates;
pub(crate) use self::configured::configure;
pub use self::principal::Principal;
use self::selection::Selection;
#[cfg(feature = "tokens")]
pub use self::tokens::Tokens;
use crate::auth::access::AccessError;

/// How long the last keys stay in use while their source cannot be read.
const STALE_KEYS_MAX: Duration = Duration::from_secs(3600);

/// Fails if the client has sent too many wrong credentials. A verifier calls it before a costly check.
pub(crate) type Throttle<'a> = &'a (dyn Fn() -> Result<(), AccessError> + Sync);

/// One kind of credential, as a running server checks it.
trait Verifier: Send + Sync + 'static {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>>;

    /// Describes the expected credential, for a client that sent none. Verifiers of one kind have the same text.
    fn expected(&self) -> &str;

    /// Which credentials it accepts, if that is fixed. The start compares these to find an unreachable verifier.
    fn selection(&self) -> Option<Selection> {
        None
    }

    /// The name and the description of the credential in OpenAPI.
    fn scheme(&self) -> (&'static str, SecurityScheme);

    /// The scheme that `WWW-Authenticate` names for its credential, if that is known and is not `Bearer`.
    fn own_scheme(&self) -> Option<&'static str> {
        None
    }

    fn place(&self) -> CredentialPlace {
        CredentialPlace::Anywhere
    }

    fn tenants(&self) -> Tenants;

    fn reads_certificates(&self) -> bool {
        false
    }

    /// A warning for `/health`.
    fn warning(&self) -> Option<String> {
        None
    }
}

/// The options from which an [`Authentication`] was built.
enum CredentialOptions {
    ApiKeys(ApiKeys),
    #[cfg(feature = "tokens")]
    Tokens(Box<Tokens>),
}

/// True if `callers` take only tokens, and have no claim for their grants. No caller can then have a grant.
pub(crate) fn lacks_grant_claims(callers: &[Authentication]) -> bool {
    let lacks_claim = |authentication: &Authentication| match &authentication.options {
        #[cfg(feature = "tokens")]
        Some(CredentialOptions::Tokens(tokens)) => !tokens.may_grant(),
        Some(CredentialOptions::ApiKeys(_)) | None => false,
    };
    !callers.is_empty() && callers.iter().all(lacks_claim)
}

/// The result of a verifier for one request.
enum Found {
    Caller(Principal),
    Nothing,
    /// A credential of this kind that only a later verifier of the same kind may still accept.
    Refused(AccessError),
    /// A credential for another verifier, with the reason why this verifier does not accept it.
    #[cfg(feature = "tokens")]
    Foreign(String),
    /// A token of the right issuer, which another verifier may accept.
    #[cfg(feature = "tokens")]
    OtherAudience(String),
}

/// Where a request may have its credential. Each place includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CredentialPlace {
    Authorization,
    AuthorizationOrApiKey,
    /// In the session cookie of this name.
    Cookie(&'static str),
    /// In a header that only the program knows, or in the certificate of the connection.
    Anywhere,
}

impl CredentialPlace {
    /// What has authenticated a caller whose credential is in this place.
    fn proof(self, headers: &HeaderMap) -> Proof {
        match self {
            Self::Authorization => Proof::Token,
            Self::AuthorizationOrApiKey if !headers.contains_key(API_KEY_HEADER) => Proof::Token,
            Self::Cookie(name) => Proof::Cookie(name),
            Self::AuthorizationOrApiKey | Self::Anywhere => Proof::Other,
        }
    }

    /// Notes in `error` that the wrong credential is a session cookie, if it is.
    fn mark_cookie(self, error: AccessError) -> AccessError {
        match (self, error) {
            (Self::Cookie(name), AccessError::Unauthenticated(why)) => {
                AccessError::InvalidCookie(why, name)
            }
            (_, error) => error,
        }
    }
}

/// What has authenticated a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The token in `Authorization`.
    Token,
    /// The token in the session cookie of this name.
    Cookie(&'static str),
    /// Another credential, such as a certificate. The request may also have an unchecked `Authorization`.
    Other,
}

/// Whether callers have tenants, as far as that is known at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tenants {
    Never,
    Unknown,
    Present,
}

/// All kinds of credentials that a server accepts, each with the prefix of its ids.
pub(crate) struct Callers {
    host: Arc<dyn Host>,
    verifiers: Vec<(Box<dyn Verifier>, String)>,
}

impl Callers {
    /// Starts the verifiers, and adds their errors to `faults`.
    pub(crate) fn start(all: Vec<Authentication>, node: &Node, faults: &mut Vec<String>) -> Self {
        let prefixes: Vec<_> = all.iter().map(|kind| kind.prefix.as_str()).collect();
        check_missing_prefixes(&prefixes, faults);
        check_given_prefixes(&prefixes, faults);
        let mut verifiers = Vec::new();
        for kind in all {
            match (kind.start)(node) {
                Ok(verifier) => verifiers.push((verifier, kind.prefix)),
                Err(why) => faults.push(why),
            }
        }
        let callers = Self { host: Arc::clone(node.host()), verifiers };
        callers.check_reachable(faults);
        callers
    }

    /// Adds an error for each verifier that an earlier one hides.
    fn check_reachable(&self, faults: &mut Vec<String>) {
        let mut earlier: Vec<Selection> = Vec::new();
        for (verifier, _) in &self.verifiers {
            let Some(selection) = verifier.selection() else { continue };
            if earlier.iter().any(|earlier| earlier.covers(&selection)) {
                faults.push(format!(
                    "two `.callers(…)` take {} by the same rules, so the second would get no request; \
                     combine them into one, or put the one that requires more claims first",
                    verifier.expected()
                ));
            }
            earlier.push(selection);
        }
    }

    /// Returns the caller, or None without a credential. The first kind that recognizes the credential decides.
    pub(crate) async fn identify(
        &self,
        request: &Parts,
        throttle: Throttle<'_>,
    ) -> Result<Option<(Principal, Proof)>, AccessError> {
        if request.headers.get_all(AUTHORIZATION).iter().nth(1).is_some() {
            return Err(AccessError::unauthenticated("`Authorization` is given more than once"));
        }
        #[cfg_attr(not(feature = "tokens"), expect(unused_mut, reason = "only tokens are foreign"))]
        let mut foreign = None;
        let mut throttled = None;
        let mut refused: Option<(&str, AccessError)> = None;
        for (verifier, prefix) in &self.verifiers {
            if refused.as_ref().is_some_and(|(kind, _)| *kind != verifier.expected()) {
                continue;
            }
            match verifier.verify(request, throttle).await {
                Ok(Found::Caller(principal)) => {
                    let place = verifier.place();
                    let caller =
                        self.accept(principal, prefix).map_err(|error| place.mark_cookie(error))?;
                    return Ok(Some((caller, place.proof(&request.headers))));
                }
                Ok(Found::Nothing) => {}
                Ok(Found::Refused(error)) if refused.is_none() => {
                    refused = Some((verifier.expected(), error));
                    throttled = None;
                }
                // 503 wins over 401, since this verifier might have accepted the credential.
                Ok(Found::Refused(error @ AccessError::Unavailable(_))) => {
                    refused = Some((verifier.expected(), error));
                }
                Ok(Found::Refused(_)) => {}
                #[cfg(feature = "tokens")]
                Ok(Found::Foreign(why)) => foreign = foreign.or(Some(why)),
                #[cfg(feature = "tokens")]
                Ok(Found::OtherAudience(why)) => foreign = Some(why),
                // A later verifier may know the credential without a costly check.
                Err(error @ AccessError::RateLimited(..)) => throttled = Some(error),
                Err(error) => return Err(verifier.place().mark_cookie(error)),
            }
        }
        if let Some(error) = throttled.or(refused.map(|(_, error)| error)) {
            return Err(error);
        }
        if !request.headers.contains_key(AUTHORIZATION) {
            return Ok(None);
        }
        Err(AccessError::Unauthenticated(foreign.unwrap_or_else(|| {
            format!("`Authorization` has no credential that this route accepts; {}", self.advice())
        })))
    }

    /// Checks the caller that a verifier has found, and gives its id the `prefix` of that verifier.
    fn accept(&self, mut principal: Principal, prefix: &str) -> Result<Principal, AccessError> {
        principal.check().map_err(AccessError::Unauthenticated)?;
        if principal.until.is_some_and(|until| until.as_millis() <= self.host.wall_ms()) {
            return Err(AccessError::unauthenticated("the credential has expired"));
        }
        if !prefix.is_empty() {
            principal.id = format!("{prefix}{}", principal.id).into();
            return Ok(principal);
        }
        let mut prefixes = self.verifiers.iter().map(|(_, prefix)| prefix);
        match prefixes.find(|other| !other.is_empty() && principal.id.starts_with(*other)) {
            Some(other) => Err(AccessError::Unauthenticated(format!(
                "the id of the caller begins with `{other}`, which is reserved for another kind of credential"
            ))),
            None => Ok(principal),
        }
    }

    /// True if the prefix of a kind of credential begins with `start`.
    pub(crate) fn has_prefix(&self, start: &str) -> bool {
        self.verifiers.iter().any(|(_, prefix)| prefix.starts_with(start))
    }

    /// The id of a caller as its credential has it. Prefixes do not overlap, so at most one fits.
    pub(crate) fn without_prefix<'a>(&self, id: &'a str) -> &'a str {
        let mut prefixes =
            self.verifiers.iter().map(|(_, prefix)| prefix).filter(|prefix| !prefix.is_empty());
        prefixes.find_map(|prefix| id.strip_prefix(prefix.as_str())).unwrap_or(id)
    }

    /// Tells a client which credentials to send.
    pub(crate) fn advice(&self) -> String {
        let mut kinds: Vec<_> =
            self.verifiers.iter().map(|(verifier, _)| verifier.expected()).collect();
        let mut known = HashSet::new();
        kinds.retain(|kind| known.insert(*kind));
        format!("send {}", kinds.join(", or "))
    }

    /// The schemes of callers other than `Bearer`.
    pub(crate) fn own_schemes(&self) -> impl Iterator<Item = &'static str> {
        self.verifiers.iter().filter_map(|(verifier, _)| verifier.own_scheme())
    }

    /// False if each kind of credential has a scheme of its own.
    pub(crate) fn may_take_bearer(&self) -> bool {
        self.own_schemes().count() < self.verifiers.len()
    }

    /// True if a caller may be authenticated by the session cookie `name`.
    pub(crate) fn reads_cookie(&self, name: &'static str) -> bool {
        self.verifiers.iter().any(|(verifier, _)| verifier.place() == CredentialPlace::Cookie(name))
    }

    /// False if no caller is ever authenticated by the token in `Authorization` or in a session cookie.
    pub(crate) fn may_take_tokens(&self) -> bool {
        self.verifiers.iter().any(|(verifier, _)| verifier.place() != CredentialPlace::Anywhere)
    }

    /// For each of the [`schemes`](Self::schemes), whether it describes such a token.
    pub(crate) fn token_schemes(&self) -> impl Iterator<Item = bool> {
        self.verifiers.iter().map(|(verifier, _)| {
            matches!(verifier.place(), CredentialPlace::Authorization | CredentialPlace::Cookie(_))
        })
    }

    /// The `Vary` of a response that depends on the credential.
    pub(crate) fn vary(&self) -> HeaderValue {
        let widest = self.verifiers.iter().map(|(verifier, _)| verifier.place()).max();
        HeaderValue::from_static(match widest {
            Some(CredentialPlace::Authorization) => "authorization",
            Some(CredentialPlace::AuthorizationOrApiKey) => "authorization, x-api-key",
            Some(CredentialPlace::Cookie(_)) => "authorization, x-api-key, cookie",
            Some(CredentialPlace::Anywhere) | None => "*",
        })
    }

    pub(crate) fn tenants(&self) -> Tenants {
        self.verifiers
            .iter()
            .map(|(verifier, _)| verifier.tenants())
            .max()
            .unwrap_or(Tenants::Never)
    }

    pub(crate) fn reads_certificates(&self) -> bool {
        self.verifiers.iter().any(|(verifier, _)| verifier.reads_certificates())
    }

    /// The security schemes for OpenAPI, with distinct names.
    pub(crate) fn schemes(&self) -> Vec<(String, SecurityScheme)> {
        let mut schemes: Vec<(String, SecurityScheme)> = Vec::new();
        for (name, scheme) in self.verifiers.iter().map(|(verifier, _)| verifier.scheme()) {
            let name = match schemes.iter().filter(|(known, _)| known.starts_with(name)).count() {
                0 => name.to_owned(),
                earlier => format!("{name}{}", earlier + 1),
            };
            schemes.push((name, scheme));
        }
        schemes
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.verifiers.iter().filter_map(|(verifier, _)| verifier.warning())
    }
}

/// Requires prefixes where ids of different verifiers could collide: such callers would share data and keys.
fn check_missing_prefixes(prefixes: &[&str], faults: &mut Vec<String>) {
    if prefixes.iter().filter(|prefix| prefix.is_empty()).count() > 1 {
        faults.push(
            "several `.callers(…)` may give the same id to different callers: give all but one a \
             prefix, such as `.prefix(\"key:\")`"
                .to_owned(),
        );
    }
}

fn check_given_prefixes(prefixes: &[&str], faults: &mut Vec<String>) {
    let given: Vec<_> = prefixes.iter().copied().filter(|prefix| !prefix.is_empty()).collect();
    for (index, prefix) in given.iter().enumerate() {
        if !principal::is_name(prefix) {
            faults.push(format!("the prefix {prefix:?} must be 1 to 255 bytes without blanks"));
        }
        let overlaps = |other: &&&str| other.starts_with(*prefix) || prefix.starts_with(**other);
        if let Some(other) = given[..index].iter().find(overlaps) {
            faults.push(format!(
                "the prefixes `{other}` and `{prefix}` may give the same id to different callers: \
                 neither may begin with the other"
            ));
        }
    }
}

/// The token in `Authorization` after the scheme `Bearer`.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    token_of("Bearer", headers)
}

/// The token in `Authorization` after `scheme`, whose case is ignored (RFC 9110, 11.1 and 11.4).
fn token_of<'a>(scheme: &str, headers: &'a HeaderMap) -> Option<&'a str> {
    let (given, token) = scheme_and_token(headers)?;
    given.eq_ignore_ascii_case(scheme).then_some(token)
}

/// The two parts of `Authorization`.
pub(crate) fn scheme_and_token(headers: &HeaderMap) -> Option<(&str, &str)> {
    let credentials = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = credentials.trim().split_once([' ', '\t'])?;
    Some((scheme, token.trim_start()))
}
