//! The two tenants. They share the numbers of accounts between them, and have the same ids of people.
//!
//! The [lockers](super::lockers) give them equal numbers, keys and names of jobs.

use catga::{Builder, Context};
use catga_vocabulary::{CurrentCall, CurrentCallScope};

use super::charges::ChargeLog;
use super::exports::ExportLog;
use super::exports::reactions::Amendment;
use super::fulfilment::messages::Ledger;
use super::leases::Tray;
use super::meters::Meter;
use super::names::Claim;
use super::parcels::Parcel;
use super::releases::first::Wallet;
use super::renewals::Subscription;

pub(crate) const TENANTS: [&str; 2] = ["acme", "globex"];

/// Separates the accounts, their tallies and the lockers. The clients of all other streams have no tenant.
pub(super) fn declare(builder: Builder) -> Builder {
    builder
        .separate_tenants()
        .shared_by_tenants::<Amendment>()
        .shared_by_tenants::<ChargeLog>()
        .shared_by_tenants::<Claim>()
        .shared_by_tenants::<ExportLog>()
        .shared_by_tenants::<Ledger>()
        .shared_by_tenants::<Subscription>()
        .shared_by_tenants::<Meter>()
        .shared_by_tenants::<Parcel>()
        .shared_by_tenants::<Tray>()
        .shared_by_tenants::<Wallet>()
}

/// The tenant of the account or the person with this number.
pub(crate) fn tenant_of(number: u64) -> &'static str {
    TENANTS[(number % 2) as usize]
}

/// The number by which the model knows the person `id` of the tenant of `account`.
pub(super) fn person_number(id: u64, account: u64) -> u64 {
    2 * id + account % 2
}

/// The id by which its tenant knows a person. The other tenant has a person with the same id.
pub(super) fn id_of_person(number: u64) -> (&'static str, u64) {
    ("customer", number / 2)
}

/// Runs `work` as a call of `tenant`.
pub(crate) fn as_tenant<F: Future>(tenant: &str, work: F) -> CurrentCallScope<F> {
    let mut context = Context::default();
    context.tenant = Some(tenant.into());
    CurrentCall::of(&context).scope(work)
}
