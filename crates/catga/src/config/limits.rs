use catga_runtime::Limits;

use super::SettingValues;

pub(super) fn apply(values: SettingValues<'_>, limits: &mut Limits) {
    macro_rules! set {
        ($read:ident: $($field:ident),*) => {$(
            if let Some(value) = values.$read(concat!("limits.", stringify!($field))) {
                limits.$field = value;
            }
        )*};
    }
    set!(bytes: command_bytes, answer_bytes);
    set!(number: in_flight, reruns, delivery_attempts, dead_letters, parked, keys);
    set!(number: free_backlog, sends, sends_running, sagas_running);
    set!(time: queue_wait, deadline, visible_wait, start_wait, drain_wait);
    set!(time: attempt_timeout, stall_wait, retry_period, ended_sagas);
}
