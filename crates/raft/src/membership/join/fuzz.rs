use bytes::Bytes;
use catga_fuzz::{Choices, allocated};

use crate::raft::records::{id_of, log_id_record};

use super::messages::{JoinAnswer, JoinRequest, Progress, join, read_join};

fn answer(choices: &mut Choices<'_>) -> JoinAnswer {
    match choices.byte() % 10 {
        0 => JoinAnswer::NotLeader(choices.text(30)),
        1 => JoinAnswer::Retry(()),
        2 => JoinAnswer::CatchingUp(Progress { has: choices.number(), last: choices.number() }),
        3 => JoinAnswer::Learner(()),
        4 => JoinAnswer::Member(()),
        5 => JoinAnswer::DataLost(()),
        6 => JoinAnswer::Removed(()),
        8 => JoinAnswer::AddressTaken(choices.text(30)),
        7 => JoinAnswer::EngineTooOld(u32::from(choices.byte())),
        _ => JoinAnswer::WrongIncarnation(()),
    }
}

#[test]
fn join_messages_round_trip_or_error() {
    catga_fuzz::target!(5_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut bytes = if choices.flip() {
            let answer = answer(&mut choices);
            assert_eq!(JoinAnswer::read(answer.clone().into_bytes()), Ok(answer.clone()));
            answer.into_bytes()
        } else {
            let (address, incarnation) = (choices.text(30), choices.number());
            let (was_member, disk_full) = (choices.flip(), choices.flip());
            let version = u32::from(choices.byte());
            let member_since = choices.flip().then(|| {
                let leader = (choices.number(), choices.number());
                log_id_record(&id_of(leader.0, leader.1, choices.number()))
            });
            join(&JoinRequest {
                address,
                incarnation,
                was_member,
                member_since,
                version,
                disk_full,
            })
        }
        .to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, took) =
            allocated(|| (read_join(bytes.clone()), JoinAnswer::read(bytes.clone())));
        assert!(took.total <= 4 * bytes.len() + 256, "{took:?} of {} bytes", bytes.len());
        match read {
            (Ok(_), Ok(_)) => panic!("both decoders accept it"),
            (Ok(request), Err(_)) => {
                assert!(!request.address.is_empty());
                assert!(!request.address.chars().any(char::is_control));
                assert_eq!(read_join(join(&request)), Ok(request));
            }
            (Err(_), Ok(answer)) => {
                assert_eq!(JoinAnswer::read(answer.clone().into_bytes()), Ok(answer))
            }
            (Err(error), Err(_)) => assert!(!error.to_string().is_empty()),
        }
    });
}

#[test]
fn answers_have_the_bytes_that_other_releases_read() {
    assert_eq!(*JoinAnswer::Member(()).into_bytes(), [21, 1, 0x2a, 0]);
    let catching_up = JoinAnswer::CatchingUp(Progress { has: 1, last: 2 });
    assert_eq!(*catching_up.into_bytes(), [21, 1, 0x1a, 4, 8, 1, 16, 2]);
}
