//! Authentication and authorization.

mod api_keys;
mod closed;
mod issuer;
mod startup;
mod tenants;
mod tokens;
