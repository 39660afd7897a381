use std::fmt;

use catga_runtime::payload_json;
use catga_vocabulary::{DomainError, Due, SendPolicy, StagedSend, Tx};

use super::Then;

/// Checks of the sends.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks that the handler made the same sends and unsends as `expected`: the same commands, options and
    /// tenants, in the same order. A send without `.tenant(…)` has the tenant for which the handler has acted.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "invoice.remind")]
    /// # struct Remind { invoice: u64 }
    /// # const DAY: std::time::Duration = std::time::Duration::from_hours(24);
    /// # async fn issue(tx: &mut Tx, invoice: u64) -> Answer<()> {
    /// #     tx.send(Remind { invoice }).after(14 * DAY).named(&("remind", invoice));
    /// #     Ok(())
    /// # }
    /// catga_testkit::given().when_calling(async |tx| issue(tx, 7).await).then_sends(|tx| {
    ///     tx.send(Remind { invoice: 7 }).after(14 * DAY).named(&("remind", 7u64));
    /// });
    /// ```
    ///
    /// # Panics
    /// If they differ; the message lists both.
    #[track_caller]
    pub fn then_sends(self, expected: impl FnOnce(&mut Tx)) -> Self {
        let mut tx = self.given.tx();
        expected(&mut tx);
        match tx.finish() {
            Ok(staged) => self.expect_sends("then_sends", &staged.sends),
            Err(fault) => panic!("then_sends: an expected send is invalid: {fault}"),
        }
        self
    }

    /// Checks that nothing was sent or unsent, as after each rejection.
    ///
    /// # Panics
    /// If something was.
    #[track_caller]
    pub fn then_sends_nothing(self) -> Self {
        self.expect_sends("then_sends_nothing", &[]);
        self
    }

    #[track_caller]
    fn expect_sends(&self, step: &str, expected: &[StagedSend]) {
        let sent = self.with_tenants(&self.staged.sends);
        let expected = self.with_tenants(expected);
        assert!(
            sent == expected,
            "{step}, after {}:\n  expected\n{}  sent\n{}  and it {}",
            self.name,
            listed(&expected),
            listed(&sent),
            self.answered()
        );
    }

    /// Gives the handler's tenant to each send that names none.
    fn with_tenants(&self, sends: &[StagedSend]) -> Vec<StagedSend> {
        let mut sends = sends.to_vec();
        for send in &mut sends {
            if let StagedSend::Send { tenant: tenant @ None, .. } = send {
                *tenant = self.tenant.as_deref().map(str::to_owned);
            }
        }
        sends
    }
}

fn listed(sends: &[StagedSend]) -> String {
    super::numbered(sends.iter().map(|send| match send {
        StagedSend::Send {
            command,
            due,
            name,
            key,
            concurrency,
            policy,
            or_else,
            schedule,
            tenant,
        } => {
            let due = match due {
                Due::After(wait) if wait.is_zero() => "at once".to_owned(),
                Due::After(wait) => format!("after {wait:?}"),
                Due::At(time) => format!("at {time}"),
            };
            let due = schedule.as_ref().map_or(due, |schedule| {
                format!("by {:?}, with Missed::{:?}", schedule.calendar, schedule.missed)
            });
            let name = name.as_ref().map(|name| format!(", named {name}")).unwrap_or_default();
            let key = key.as_ref().map(|key| format!(", with the key {key}")).unwrap_or_default();
            let tenant = tenant.as_ref().map(|tenant| format!(", for the tenant {tenant}"));
            let tenant = tenant.unwrap_or_default();
            let limit = concurrency.as_ref().map(|(key, n)| format!(", {n} at a time for {key}"));
            let limit = limit.unwrap_or_default();
            let has_policy = *policy != SendPolicy::default();
            let policy = if has_policy { format!(", with {policy:?}") } else { String::new() };
            let payload = payload_json(&command.payload);
            let or_else = or_else.as_ref().map(|follow_up| {
                format!(", or else `{}` {}", follow_up.name, payload_json(&follow_up.payload))
            });
            let or_else = or_else.unwrap_or_default();
            format!("`{}` {payload} {due}{tenant}{name}{key}{limit}{policy}{or_else}", command.name)
        }
        StagedSend::Unsend(name) => format!("unsend {name}"),
    }))
}
