//! Lets a transaction without a tenant act for one.

use std::sync::Arc;

use super::Tx;
use crate::tenant::check_tenant_name;
use crate::{Context, CurrentCall, Fault, Stream, StreamKey, StreamName, needs_owner};

impl Tx {
    /// Acts for `tenant` from here on, as in the sign-up of a guest. The streams, jobs and people of the transaction
    /// are then that tenant's, and so is [`Context::current`]. The idempotency key stays the caller's.
    ///
    /// This grants access to all data of that tenant. So if a client has chosen the tenant, check its right first, or
    /// begin a stream that an existing tenant already has.
    ///
    /// ```
    /// # fn example(tx: &mut catga::Tx) -> Result<(), catga::Fault> {
    /// let organisation: catga::prelude::Uuid = tx.new_id();
    /// tx.for_tenant(organisation.to_string())?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `denied` if the transaction acts for another tenant, and `invalid-message` if `tenant` is blank or too long. The
    /// transaction then records nothing, even if the handler ignores the fault.
    pub fn for_tenant(&mut self, tenant: impl Into<Arc<str>>) -> Result<(), Fault> {
        let acted = self.act_for(tenant.into());
        acted.inspect_err(|fault| self.shared.staged().fail(fault.clone()))
    }

    /// Acts [for the tenant](Self::for_tenant) that owns the stream `key`, as in a webhook that knows only the id of a
    /// payment. Returns false, and changes nothing, if the stream does not exist.
    ///
    /// # Errors
    /// As [`for_tenant`](Self::for_tenant). Also when the stream cannot be read, or belongs to no tenant, and when
    /// `key` has the [wrong type](StreamKey).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn for_tenant_of<S: Stream>(
        &mut self,
        key: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<bool, Fault> {
        let stream = StreamName::of::<S>(key);
        S::check_key(&key, &stream)?;
        match self.shared.source.owner(&stream).await? {
            None => Ok(false),
            Some(Some(owner)) => self.for_tenant(owner).map(|()| true),
            Some(None) => Err(needs_owner(S::CATEGORY)),
        }
    }

    fn act_for(&self, tenant: Arc<str>) -> Result<(), Fault> {
        match &self.context().tenant {
            Some(own) if *own == tenant => return Ok(()),
            Some(_) => return Err(Fault::denied("the call already acts for another tenant")),
            None => check_tenant_name(&tenant).map_err(Fault::invalid)?,
        }
        CurrentCall::set_tenant(&tenant);
        let context = Context { tenant: Some(tenant), ..self.shared.context.clone() };
        self.shared.acting.get_or_init(|| Box::new(context));
        Ok(())
    }
}
