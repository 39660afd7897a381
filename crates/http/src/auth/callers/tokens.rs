//! Authenticates callers by JSON Web Tokens, and owns the keys of their issuers.

mod claims;
mod configured;
mod fetch;
#[cfg(test)]
mod fuzz;
mod jwt;
mod key_set;
mod key_source;
mod key_store;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use axum::http::request::Parts;
use catga_host::{BoxFuture, Host};
use ring::digest::{SHA256, digest};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};

use self::claims::ClaimRules;
use self::jwt::Jwt;
use self::key_source::{KeyLocation, KeySource};
use self::key_store::KeyStore;
use super::{Authentication, CredentialOptions, Found, Tenants, Throttle, Verifier, bearer};
use crate::auth::access::AccessError;

/// Authenticates callers by the JSON Web Tokens (RFC 7519) of one issuer, sent as `Authorization: Bearer TOKEN`.
///
/// The id of a caller is the claim `sub`, and its grants come from `scope`, `scp` and `roles`. The issuer's keys are
/// reloaded every five minutes, and when none of them verifies a token.
///
/// ```
/// use catga_http::{Routes, Tokens};
///
/// let tokens = Tokens::of("https://login.example/realms/shop", "orders-api")
///     .tenant("org_id")
///     .grants_in("realm_access.roles");
/// let routes = Routes::new("Shop").callers(tokens);
/// ```
#[derive(Clone, Debug)]
#[must_use = "it authenticates no caller before it is given to `Routes::callers`"]
pub struct Tokens {
    rules: ClaimRules,
    keys: KeyLocation,
    ca: Option<PathBuf>,
    prefix: String,
}

impl Tokens {
    /// Accepts the tokens that `issuer` (`iss`) has signed for `audience` (`aud`). The keys are found by OpenID
    /// Connect discovery, at `ISSUER/.well-known/openid-configuration`.
    pub fn of(issuer: impl AsRef<str>, audience: impl AsRef<str>) -> Self {
        let rules = ClaimRules::new(issuer.as_ref().trim(), audience.as_ref().trim());
        Self { rules, keys: KeyLocation::Discovery, ca: None, prefix: String::new() }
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

    /// Trusts the CAs in this PEM file for the HTTPS of the issuer, in place of those of the system.
    pub fn issuer_ca(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca = Some(path.into());
        self
    }

    /// Reads the audience from this claim instead of `aud`, which is then ignored. Dots select nested fields.
    ///
    /// The access tokens of Amazon Cognito name their app client in `client_id`:
    ///
    /// ```
    /// let pool = "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_Example";
    /// let tokens = catga_http::Tokens::of(pool, "app-client-id").audience_claim("client_id");
    /// ```
    pub fn audience_claim(mut self, claim: impl Into<String>) -> Self {
        self.rules.audience_claim = claim.into();
        self
    }

    /// Takes the tenant from this claim, which each token must then have. Dots select nested fields.
    pub fn tenant(mut self, claim: impl Into<String>) -> Self {
        self.rules.tenant = Some(claim.into());
        self
    }

    /// Also takes grants from this claim: a list, or a space-separated string. Dots select nested fields.
    pub fn grants_in(mut self, claim: impl Into<String>) -> Self {
        self.rules.grants.push(claim.into());
        self
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }
}

impl From<Tokens> for Authentication {
    fn from(tokens: Tokens) -> Self {
        let Tokens { rules, keys, ca, prefix } = tokens.clone();
        let start = move |host: &Arc<dyn Host>| {
            if rules.issuer.is_empty() || rules.audience.is_empty() {
                return Err("`Tokens::of` needs an issuer and an audience".to_owned());
            }
            if rules.audience_claim.trim().is_empty() {
                return Err("`Tokens::audience_claim` needs the name of a claim".to_owned());
            }
            let source = KeySource::new(&rules.issuer, keys, ca.as_deref())
                .map_err(|why| format!("cannot use the keys of {}: {why}", rules.issuer))?;
            let keys = KeyStore::start(host, &rules.issuer, source);
            Ok(TokenVerifier { host: Arc::clone(host), rules, keys })
        };
        Self {
            options: Some(CredentialOptions::Tokens(Box::new(tokens))),
            ..Self::new(start).prefix(prefix)
        }
    }
}

struct TokenVerifier {
    host: Arc<dyn Host>,
    rules: ClaimRules,
    keys: KeyStore,
}

impl TokenVerifier {
    async fn find(&self, request: &Parts, throttle: Throttle<'_>) -> Result<Found, AccessError> {
        let is_jwt = |token: &&str| token.bytes().filter(|byte| *byte == b'.').count() == 2;
        let Some(token) = bearer(&request.headers).filter(is_jwt) else {
            return Ok(Found::Nothing);
        };
        // Uses ring, which is twice as fast as sha2 on processors without SHA instructions.
        let hash = digest(&SHA256, token.as_bytes());
        let hash = hash.as_ref().try_into().expect("SHA-256 has 32 bytes");
        if let Some(caller) = self.keys.current().and_then(|keys| keys.remembered(&hash))
            && caller.until.is_some_and(|until| self.host.wall_ms() < until.as_millis())
        {
            return Ok(Found::Caller(caller));
        }
        let jwt = match Jwt::parse(token) {
            Ok(jwt) => jwt,
            Err(why) => return Ok(Found::Foreign(why)),
        };
        if let Err(why) = self.rules.check_issuer(&jwt.claims) {
            return Ok(Found::Foreign(why));
        }
        if let Err(why) = self.rules.check_audience(&jwt.claims) {
            return Ok(Found::OtherAudience(why));
        }
        throttle()?;
        let keys = self.keys.verify(&jwt).await?;
        let caller = self.rules.caller(&jwt.claims, self.host.wall_ms());
        let caller = caller.map_err(AccessError::Unauthenticated)?;
        keys.remember(hash, &caller, self.host.wall_ms());
        Ok(Found::Caller(caller))
    }
}

impl Verifier for TokenVerifier {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        throttle: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(self.find(request, throttle))
    }

    fn expected(&self) -> &'static str {
        "a token as `Authorization: Bearer …`"
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        let ClaimRules { issuer, audience, .. } = &self.rules;
        let scheme = HttpBuilder::new()
            .scheme(HttpAuthScheme::Bearer)
            .bearer_format("JWT")
            .description(Some(format!("A token of {issuer} for the audience `{audience}`")));
        ("tokens", SecurityScheme::Http(scheme.build()))
    }

    fn tenants(&self) -> Tenants {
        if self.rules.tenant.is_some() { Tenants::Present } else { Tenants::Never }
    }

    fn warning(&self) -> Option<String> {
        self.keys.warning()
    }
}
