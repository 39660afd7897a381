create table fillings (cents bigint not null);
