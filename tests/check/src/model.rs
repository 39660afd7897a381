use std::fmt::Debug;
use std::hash::Hash;

/// The sequential specification of an object.
///
/// # Contract
/// 1. `step` depends on its arguments alone.
/// 2. For a call without an answer, `step` returns its only possible next state.
/// 3. If `ONCE`, repeating a call that has changed the state changes nothing, even later.
/// 4. If `only_reads`, the call leaves the state unchanged whenever it returns this answer.
pub trait Model {
    /// True if no call can take effect twice. The search then need not track which unanswered calls it has linearized,
    /// because the state implies it. Without this, many unanswered calls make the search infeasible.
    const ONCE: bool;

    /// State of the object.
    type State: Clone + Eq + Hash + Debug;
    /// Call with its arguments.
    type Call;
    /// Response.
    type Answer;

    /// Returns the initial state.
    fn begin(&self) -> Self::State;

    /// Returns the state after `call`, or `None` if the call cannot return `answer` in `state`.
    /// Without an answer, any response is possible.
    fn step(
        &self,
        state: &Self::State,
        call: &Self::Call,
        answer: Option<&Self::Answer>,
    ) -> Option<Self::State>;

    /// Returns true if the call with this answer changes nothing. Then the search linearizes it at
    /// the first possible place only.
    fn only_reads(&self, call: &Self::Call, answer: &Self::Answer) -> bool;
}
