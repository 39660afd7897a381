use bytes::Bytes;
use catga_fuzz::{Choices, allocated};
use catga_vocabulary::NodeName;

use super::messages::{Members, StepOutcome, change, read_change};
use catga_journal::MembershipChange;

fn outcome(choices: &mut Choices<'_>) -> StepOutcome {
    match choices.byte() % 5 {
        0 => StepOutcome::NotLeader(()),
        1 => StepOutcome::Again(choices.text(40)),
        2 => StepOutcome::Done(()),
        3 => {
            let members = (0..choices.below(6)).map(|_| choices.text(9)).collect();
            StepOutcome::NoSuchMember(Members { members })
        }
        _ => StepOutcome::Rejected(choices.text(40)),
    }
}

#[test]
fn change_messages_round_trip_or_error() {
    catga_fuzz::target!(5_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut bytes = if choices.flip() {
            let outcome = outcome(&mut choices);
            assert_eq!(StepOutcome::read(outcome.clone().into_bytes()), Ok(outcome.clone()));
            outcome.into_bytes()
        } else {
            let member = NodeName::new(choices.text(20));
            let kinds =
                [MembershipChange::Promote, MembershipChange::Remove, MembershipChange::Lead];
            change(&choices.one_of(&kinds)(member))
        }
        .to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, took) =
            allocated(|| (read_change(bytes.clone()), StepOutcome::read(bytes.clone())));
        assert!(took.largest <= 48 * bytes.len() + 256, "{took:?} of {} bytes", bytes.len());
        match read {
            (Ok(_), Ok(_)) => panic!("both decoders accept it"),
            (Ok(read), Err(_)) => assert_eq!(read_change(change(&read)), Ok(read)),
            (Err(_), Ok(read)) => {
                assert_eq!(StepOutcome::read(read.clone().into_bytes()), Ok(read))
            }
            (Err(error), Err(_)) => assert!(!error.to_string().is_empty()),
        }
    });
}
