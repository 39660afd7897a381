//! Checks a token, from the cheap steps to the costly ones.

use std::sync::Arc;

use axum::http::request::Parts;
use catga_host::{BoxFuture, Host};
use ring::digest::{SHA256, digest};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};

use super::claims::{ClaimRules, items};
use super::jwt::Jwt;
use super::key_source::KeySource;
use super::key_store::KeyStore;
use super::{Tokens, kind};
use crate::auth::access::AccessError;
use crate::auth::callers::selection::Selection;
use crate::auth::callers::{CredentialPlace, Found, Tenants, Throttle, Verifier, bearer};

pub(super) struct TokenVerifier {
    host: Arc<dyn Host>,
    options: Tokens,
    keys: KeyStore,
}

impl TokenVerifier {
    pub(super) fn start(host: &Arc<dyn Host>, options: Tokens) -> Result<Self, String> {
        let rules = &options.rules;
        let issuer = &options.rules.issuers.0;
        rules.check()?;
        if options.types.as_deref().is_some_and(|types| items(types).next().is_none()) {
            return Err("`Tokens::types` needs a type, such as `at+jwt`".to_owned());
        }
        let source = KeySource::new(host, &options)
            .map_err(|why| format!("cannot use the keys of {issuer}: {why}"))?;
        Ok(Self { host: Arc::clone(host), keys: KeyStore::start(host, issuer, source), options })
    }

    async fn find(&self, request: &Parts, throttle: Throttle<'_>) -> Result<Found, AccessError> {
        let Some(token) = bearer(&request.headers) else { return Ok(Found::Nothing) };
        if token.bytes().filter(|byte| *byte == b'.').count() != 2 {
            return Ok(Found::Foreign(format!(
                "the token is not a signed JWT: ask the issuer for an access token with the audience `{}`",
                self.options.rules.audiences
            )));
        }
        // Uses ring, which is twice as fast as sha2 on processors without SHA instructions.
        let hash = digest(&SHA256, token.as_bytes());
        let hash = hash.as_ref().try_into().expect("SHA-256 has 32 bytes");
        if let Some(caller) = self.keys.current().and_then(|keys| keys.remembered(&hash))
            && caller.until.is_some_and(|until| self.host.wall_ms() < until.as_millis())
        {
            return Ok(Found::Caller(caller));
        }
        let Tokens { rules, types, hook, is_proof_checked, .. } = &self.options;
        let jwt = match Jwt::parse(token) {
            Ok(jwt) => jwt,
            Err(why) => return Ok(Found::Foreign(why)),
        };
        if let Err(why) = rules.issuers.check(&jwt.claims) {
            return Ok(Found::Foreign(why));
        }
        if let Err(why) = rules.check_audience(&jwt.claims) {
            return Ok(Found::OtherAudience(why));
        }
        let caller = kind::check(&jwt, types.as_deref(), &rules.required)
            .and_then(|()| if *is_proof_checked { Ok(()) } else { kind::check_unbound(&jwt) })
            .and_then(|()| rules.caller(&jwt.claims, self.host.wall_ms()));
        let mut caller = match caller {
            Ok(caller) => caller,
            // Other `Tokens` of this issuer and audience may require other claims.
            Err(why) => return Ok(Found::Refused(AccessError::InvalidToken(why))),
        };
        let keys = self.keys.verify(&jwt, throttle).await?;
        if let Some(hook) = hook {
            caller = hook.run(caller, jwt.claims).await?;
        }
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

    fn selection(&self) -> Option<Selection> {
        let Tokens { rules, types, is_proof_checked, .. } = &self.options;
        let ClaimRules { issuers, audiences, audience_claims, id_claims, required, tenant, .. } =
            rules;
        let rules =
            (issuers, audiences, audience_claims, id_claims, tenant, types, is_proof_checked);
        Some(Selection { rules: format!("{rules:?}"), required: required.clone() })
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        let issuer = &self.options.rules.issuers.0;
        let audience = &self.options.rules.audiences;
        let scheme = HttpBuilder::new()
            .scheme(HttpAuthScheme::Bearer)
            .bearer_format("JWT")
            .description(Some(format!("A token of {issuer} for the audience `{audience}`")));
        ("tokens", SecurityScheme::Http(scheme.build()))
    }

    fn place(&self) -> CredentialPlace {
        CredentialPlace::Authorization
    }

    fn tenants(&self) -> Tenants {
        match (&self.options.rules.tenant, &self.options.hook) {
            (Some(_), _) => Tenants::Present,
            (None, Some(_)) => Tenants::Unknown,
            (None, None) => Tenants::Never,
        }
    }

    fn warning(&self) -> Option<String> {
        self.keys.warning()
    }
}
