//! The modules that the page generates from `drawings.json`.

mod all;
mod call;
mod child;
mod code;
mod command;
mod condition;
pub(super) mod each;
mod empty;
mod first;
mod flag;
pub(super) mod keep;
mod nested;
mod race;
mod reject;
mod saga;
mod term;
mod timer;
mod trip;
mod type_saga;
mod wait;

pub(super) fn services() -> catga::Builder {
    catga::Catga::builder()
        .service(|_| all::AllService::default())
        .service(|_| call::CallService::default())
        .service(|_| child::ChildService::default())
        .service(|_| code::CodeService::default())
        .service(|_| command::CommandService::default())
        .service(|_| condition::ConditionService::default())
        .service(|_| each::EachService::default())
        .service(|_| empty::EmptyService::default())
        .service(|_| first::FirstService::default())
        .service(|_| flag::FlagService::default())
        .service(|_| keep::KeepService::default())
        .service(|_| nested::NestedService::default())
        .service(|_| race::RaceService::default())
        .service(|_| reject::RejectService::default())
        .service(|_| saga::SagaService::default())
        .service(|_| term::TermService::default())
        .service(|_| timer::TimerService::default())
        .service(|_| trip::TripService::default())
        .service(|_| type_saga::TypeSagaService::default())
        .service(|_| wait::WaitService::default())
}
