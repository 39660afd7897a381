use catga_vocabulary::TablePlace;
use parking_lot::Mutex;

use super::name::{current_name, quoted, schema_name};
use crate::session::Session;

/// The schema `current_NAME`, whose views show reporting tools the version of a table that is in use.
pub(crate) struct CurrentSchema {
    name: String,
    /// Its result is what keeps a view from following its table.
    update: String,
    /// The last warning, which is not repeated.
    warned: Mutex<Option<String>>,
}

impl CurrentSchema {
    pub(crate) fn new(place: &TablePlace) -> Self {
        let name = current_name(place);
        let schema = quoted(&schema_name(place), '\'');
        let update = include_str!("current.sql")
            .replace("{schema}", &schema)
            .replace("{current}", &quoted(&name, '\''))
            .replace("{version}", &place.version.to_string())
            .replace("{incarnation}", &format!("'{:x}'", place.incarnation));
        let update = format!(
            "set transaction isolation level read committed; set local client_min_messages = 'error'; {update};
             select problem from {}.catga_current where schema_name = {schema}",
            quoted(&name, '"')
        );
        Self { name, update, warned: Mutex::default() }
    }

    /// Takes the views over if it is the turn of this table, or says that it is still in use. The table works without
    /// them, so failures are only logged.
    pub(crate) async fn update(&self, session: &Session) {
        let reason = match session.last_value(&self.update).await {
            Ok(problem) => problem,
            // Another node is creating the schema.
            Err(error) if error.code().is_none_or(|code| code.code() == "42P01") => return,
            Err(error) => Some(session.reason(&error)),
        };
        let mut warned = self.warned.lock();
        if let Some(reason) = &reason
            && warned.as_ref() != Some(reason)
        {
            tracing::warn!(
                schema = self.name,
                reason,
                "cannot update the views for reporting tools"
            );
        }
        *warned = reason;
    }
}
