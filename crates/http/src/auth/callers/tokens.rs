//! Authenticates callers by JSON Web Tokens, and owns the keys of their issuers.

mod claims;
#[cfg(test)]
mod fuzz;
mod issuers;
mod jwt;
mod key_set;
mod key_source;
mod key_store;
mod kind;
#[cfg(test)]
mod tests;
mod verifier;

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use catga_config::TokenSettings;
use catga_vocabulary::CatchPanic;
use serde_json::Value;

use self::claims::{ClaimRules, items};
use self::jwt::Claims;
use self::key_source::KeyLocation;
use self::verifier::TokenVerifier;
use super::{Authentication, AuthenticationError, CredentialOptions, Principal};
use crate::auth::access::AccessError;

/// Authenticates callers by the JSON Web Tokens (RFC 7519) of one issuer, sent as `Authorization: Bearer TOKEN`.
///
/// The id of a caller is the claim `sub`. It has grants only from the claims that [`grants_only_in`](Self::grants_only_in)
/// names. The issuer's keys are reloaded every five minutes, and when none of them verifies a token.
///
/// A token with an unknown key may get 503 until that reload. While the issuer is unreachable, known keys stay valid
/// for an hour. Another provider needs its own `Tokens`.
///
/// - A signature is `RS256` to `RS512` or `PS256` to `PS512` with at least 2048 bits, `ES256`, `ES384`, or `EdDSA` with
///   Ed25519.
/// - A token that is labelled as an ID token, by the claim `typ` or `token_use`, is refused unless you
///   [require](Self::require_claim) that label. [`types`](Self::types) restricts the types of tokens further.
/// - A token that is bound to a key (`cnf`) is refused, unless [a gateway checks its
///   proof](Self::proof_checked_by_gateway).
/// - An opaque or encrypted token gets 401. Some issuers give one to a client that asks for no audience.
/// - A string claim gives one grant for each word, so `Platform Administrator` grants `Administrator`. The string is
///   not split if the claim's name ends in `role`, `roles`, `group` or `groups`.
///
/// # Example
/// ```
/// use catga_http::{Routes, Tokens};
///
/// let tokens = Tokens::of("https://login.example/realms/shop", "orders-api")
///     .tenant("org_id")
///     .grants_only_in("realm_access.roles");
/// let routes = Routes::new("Shop").callers(tokens);
/// ```
#[derive(Clone, Debug)]
#[must_use = "it authenticates no caller before it is given to `Routes::callers`"]
// The module has the same condition, but docs.rs labels the re-export in `catga` only by this one.
#[cfg(feature = "tokens")]
pub struct Tokens {
    rules: ClaimRules,
    types: Option<String>,
    hook: Option<Hook>,
    keys: KeyLocation,
    ca: Option<PathBuf>,
    allows_plain_http: bool,
    is_proof_checked: bool,
    prefix: String,
}

impl Tokens {
    /// Accepts the tokens that `issuer` (`iss`) has signed for `audience` (`aud`). The keys are found by OpenID
    /// Connect discovery, at `ISSUER/.well-known/openid-configuration`.
    ///
    /// Both may be lists, separated by commas. A user is the same caller with each item. The issuers must sign with the
    /// same keys, which are those of the first URL. `{tenantid}` in an issuer stands for the claim `tid`, as in the
    /// metadata of Microsoft Entra.
    ///
    /// ```
    /// let google = catga_http::Tokens::of("https://accounts.google.com, accounts.google.com", "web-id, ios-id");
    /// ```
    pub fn of(issuer: impl AsRef<str>, audience: impl AsRef<str>) -> Self {
        let rules = ClaimRules::new(issuer.as_ref().trim(), audience.as_ref().trim());
        Self {
            rules,
            types: None,
            hook: None,
            keys: KeyLocation::Discovery,
            ca: None,
            allows_plain_http: false,
            is_proof_checked: false,
            prefix: String::new(),
        }
    }

    /// Reads the key set (JWKS) at `url` in place of discovery. It must be `https`, except at `localhost`.
    pub fn keys_at(mut self, url: impl Into<String>) -> Self {
        self.keys = KeyLocation::Url(url.into());
        self
    }

    /// Reads the key set (JWKS) from a file in place of discovery.
    pub fn keys_in(mut self, path: impl Into<PathBuf>) -> Self {
        self.keys = KeyLocation::File(path.into());
        self
    }

    /// Trusts the CAs in this file, or the issuer's own certificate, in place of the CAs of the system.
    pub fn issuer_ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca = Some(path.into());
        self
    }

    /// Allows discovery and keys by `http` from another machine, such as a container of Compose. A machine that can
    /// change that traffic can then act as any caller.
    pub fn allow_plain_http(mut self) -> Self {
        self.allows_plain_http = true;
        self
    }

    /// Accepts tokens that are bound to a key of their client (`cnf`), as with DPoP or mutual TLS. The node checks no
    /// proof of that key, so each request must pass a gateway that does.
    pub fn proof_checked_by_gateway(mut self) -> Self {
        self.is_proof_checked = true;
        self
    }

    /// Reads the audience from this claim instead of `aud`, which is then ignored. Dots select nested fields. Of
    /// several claims, separated by commas, the first that a token has counts.
    ///
    /// The access tokens of Amazon Cognito name their app client in `client_id`:
    ///
    /// ```
    /// let pool = "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_Example";
    /// let tokens = catga_http::Tokens::of(pool, "app-client-id").audience_claim("client_id");
    /// ```
    pub fn audience_claim(mut self, claim: impl Into<String>) -> Self {
        self.rules.audience_claims = claim.into();
        self
    }

    /// Takes the id of the caller from this claim instead of `sub`. Of several claims, separated by commas, the first
    /// that a token has counts. Their values must never collide.
    pub fn id_claim(mut self, claim: impl Into<String>) -> Self {
        self.rules.id_claims = claim.into();
        self
    }

    /// Accepts only tokens whose `claim` is `value`, or is a list with it. Of several values for one claim, one is enough.
    pub fn require_claim(mut self, claim: impl Into<String>, value: impl Into<String>) -> Self {
        self.rules.required.push((claim.into(), value.into()));
        self
    }

    /// Accepts only tokens whose header `typ` is one of these types, separated by commas. RFC 9068 requires `at+jwt`.
    ///
    /// By default, only a type for another purpose is refused, such as `logout+jwt`.
    pub fn types(mut self, types: impl Into<String>) -> Self {
        self.types = Some(types.into());
        self
    }

    /// Takes the tenant from this claim, which each token must then have. Dots select nested fields.
    pub fn tenant(mut self, claim: impl Into<String>) -> Self {
        self.rules.tenant = Some(claim.into());
        self
    }

    /// Takes grants from this claim: a list, a space-separated string, or the keys of an object. Dots select nested
    /// fields. Call it once for each claim.
    ///
    /// A client chooses its own scopes. So name `scope` only if the issuer checks who may ask for each scope.
    pub fn grants_only_in(mut self, claim: impl Into<String>) -> Self {
        self.rules.grants.push(claim.into());
        self
    }

    /// Lets `hook` change or refuse the caller of each token that has passed all checks. It gets all claims.
    ///
    /// It must not block. Its caller is remembered for the token, and ends when the token expires, at the latest.
    ///
    /// ```
    /// use catga_http::{AuthenticationError, Tokens};
    ///
    /// let tokens = Tokens::of("https://accounts.google.com", "web-id").map_caller(|caller, claims| {
    ///     match claims["hd"].as_str() {
    ///         Some(domain) => Ok(caller.with_tenant(domain)),
    ///         None => Err(AuthenticationError::invalid("log in with the account of your company")),
    ///     }
    /// });
    /// ```
    pub fn map_caller(
        mut self,
        hook: impl Fn(Principal, &Value) -> Result<Principal, AuthenticationError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.hook = Some(Hook(match self.hook {
            Some(Hook(first)) => {
                Arc::new(move |caller, claims| hook(first(caller, claims)?, claims))
            }
            None => Arc::new(hook),
        }));
        self
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// False if no caller of these tokens can have a grant.
    pub(super) fn may_grant(&self) -> bool {
        !self.rules.grants.is_empty() || self.hook.is_some()
    }
}

impl From<Tokens> for Authentication {
    fn from(tokens: Tokens) -> Self {
        let prefix = tokens.prefix.clone();
        let options = Box::new(tokens.clone());
        Self {
            options: Some(CredentialOptions::Tokens(options)),
            ..Self::new(|host| TokenVerifier::start(host, tokens)).prefix(prefix)
        }
    }
}

impl Tokens {
    /// Overrides the program's token options with the settings, or builds the options from the settings alone.
    pub(super) fn configured(
        of_program: Option<Self>,
        settings: &TokenSettings,
    ) -> Result<Self, Box<dyn Error>> {
        let mut tokens = of_program.unwrap_or_else(|| Self::of("", ""));
        let rules = &mut tokens.rules;
        settings.issuer.assign(&mut rules.issuers.0)?;
        settings.audience.assign(&mut rules.audiences)?;
        settings.audience_claim.assign(&mut rules.audience_claims)?;
        settings.id_claim.assign(&mut rules.id_claims)?;
        if !rules.is_complete() {
            return Err("set both `http.tokens.issuer` and `http.tokens.audience`".into());
        }
        settings.tenant_claim.assign(&mut rules.tenant)?;
        settings.only_grant_claims.assign(&mut rules.grants)?;
        let required = required_claims(&settings.required_claims.get()?.unwrap_or_default())?;
        // A setting replaces the program's values only for the claims that it names.
        rules.required.retain(|(claim, _)| !required.iter().any(|(other, _)| other == claim));
        rules.required.extend(required);
        settings.types.assign(&mut tokens.types)?;
        settings.issuer_ca.assign(&mut tokens.ca)?;
        settings.allow_plain_http.assign(&mut tokens.allows_plain_http)?;
        settings.proof_checked_by_gateway.assign(&mut tokens.is_proof_checked)?;
        match (settings.keys_url.get()?, settings.keys_file.get()?) {
            (None, None) => Ok(tokens),
            (Some(url), None) => Ok(tokens.keys_at(url)),
            (None, Some(file)) => Ok(tokens.keys_in(file)),
            _ => Err("set `http.tokens.keys_url` or `http.tokens.keys_file`, not both".into()),
        }
    }
}

fn required_claims(list: &str) -> Result<Vec<(String, String)>, String> {
    let read = |item: &str| match item
        .split_once('=')
        .map(|(claim, value)| (claim.trim(), value.trim()))
    {
        Some(("", _) | (_, "")) | None => Err(format!(
            "`http.tokens.required_claims` has `{item}`: write each item as CLAIM=VALUE"
        )),
        Some((claim, value)) => Ok((claim.to_owned(), value.to_owned())),
    };
    items(list).map(read).collect()
}

type Function = dyn Fn(Principal, &Value) -> Result<Principal, AuthenticationError> + Send + Sync;

/// The program's function that sees the claims of each verified token.
#[derive(Clone)]
struct Hook(Arc<Function>);

impl Hook {
    /// Runs the function. It cannot extend the expiry of `caller`.
    async fn run(&self, caller: Principal, claims: Claims) -> Result<Principal, AccessError> {
        let until = caller.until;
        let claims = Value::Object(claims);
        let changed = CatchPanic::new(async { self.0(caller, &claims) }).await;
        let mut changed =
            changed.map_err(AccessError::Panicked)?.map_err(|error| match error.into() {
                AccessError::Unauthenticated(why) => AccessError::InvalidToken(why),
                other => other,
            })?;
        changed.until = changed.until.into_iter().chain(until).min();
        changed.check().map_err(AccessError::InvalidToken)?;
        Ok(changed)
    }
}

catga_host::debug_fields!(Hook { .. });
