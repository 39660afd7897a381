//! Decides whether a token is from the issuer, which may have several spellings and many tenants.
//!
//! For Microsoft Entra, an issuer that ends with `/common/v2.0` means the same as one with `{tenantid}`, and
//! `/organizations/v2.0` leaves out personal accounts.

use serde_json::Value;

use super::claims::{items, missing};
use super::jwt::Claims;

/// Stands for the claim `tid` in an issuer of Microsoft Entra.
const TENANT: &str = "{tenantid}";

/// The tenant of personal Microsoft accounts.
const CONSUMERS: &str = "9188040d-6c67-4c5b-b112-36a304b66dad";

/// The spellings of one issuer, separated by commas.
#[derive(Clone, Debug)]
pub(super) struct Issuers(pub(super) String);

impl Issuers {
    pub(super) fn check(&self, claims: &Claims) -> Result<(), String> {
        let given = claims.get("iss").and_then(Value::as_str).ok_or_else(|| missing("iss"))?;
        let is_of_tenant = |own: &str| {
            let Some((pattern, tenant)) = pattern(own).zip(tenant(claims)) else { return false };
            is_same(given, &pattern.replace(TENANT, tenant))
                && !(tenant == CONSUMERS && own.contains("/organizations/"))
        };
        let is_own = |own: &str| !own.contains(TENANT) && is_same(given, own) || is_of_tenant(own);
        if items(&self.0).chain([&*self.0]).any(is_own) {
            Ok(())
        } else {
            Err(format!("the token is from `{given}`, and not from `{}`", self.0))
        }
    }

    pub(super) fn has_many_tenants(&self) -> bool {
        items(&self.0).any(|own| pattern(own).is_some())
    }

    /// Where the first spelling that is a URL has its metadata.
    pub(super) fn discovery_url(&self) -> String {
        let first = items(&self.0).find(|own| own.contains("://")).unwrap_or(&self.0);
        let base = first.trim_end_matches('/').replace(TENANT, "common");
        format!("{base}/.well-known/openid-configuration")
    }

    /// True if metadata that names `issuer` is about this one.
    pub(super) fn contains(&self, issuer: &str) -> bool {
        items(&self.0).any(|own| {
            is_same(own, issuer) || pattern(own).is_some_and(|pattern| is_same(&pattern, issuer))
        })
    }
}

/// True unless the key belongs to another tenant than the token. Entra publishes the keys of all tenants in one set,
/// and names the issuer of each.
pub(super) fn may_sign(issuer_of_key: &str, claims: &Claims) -> bool {
    let mut owners = issuer_of_key.split('/').filter(|part| is_tenant(part)).peekable();
    owners.peek().is_none() || tenant(claims).is_none_or(|own| owners.any(|owner| owner == own))
}

/// The issuer with [`TENANT`], if `own` stands for many tenants.
fn pattern(own: &str) -> Option<String> {
    let own = own.trim_end_matches('/');
    let mut authorities = ["/common/v2.0", "/organizations/v2.0"].into_iter();
    match authorities.find_map(|end| own.strip_suffix(end)) {
        Some(base) => Some(format!("{base}/{TENANT}/v2.0")),
        None => own.contains(TENANT).then(|| own.to_owned()),
    }
}

fn tenant(claims: &Claims) -> Option<&str> {
    let is_segment =
        |id: &&str| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    claims.get("tid")?.as_str().filter(|id| !id.is_empty()).filter(is_segment)
}

fn is_tenant(text: &str) -> bool {
    uuid::Uuid::try_parse(text).is_ok()
}

/// Ignores a trailing slash, which some issuers have and people omit.
fn is_same(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}
