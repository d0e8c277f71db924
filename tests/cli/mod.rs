//! The built program against a daemon of canned answers: what it sends, prints and returns.

mod against_api;
mod backups;
mod canned;
mod changes;
mod commands;
mod control_characters;
mod events;
mod files;
mod input;
mod loads;
mod namespaces;
mod nodes;
mod objects;
mod planning;
mod pods;
mod ps;
mod reach;
mod routes;
mod run;
mod services;
mod stacks;
mod users;
