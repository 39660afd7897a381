create table articles (number integer primary key, id text unique, author text, tags text);
create index articles_by_author on articles (author, number);
-- A feed adds up these counts, so it need not count rows.
create table authors (id text primary key, articles integer);
create table favorites (fan text, article text, primary key (fan, article));
create table comments (article text, id integer, author text, body text, at text, primary key (article, id));
