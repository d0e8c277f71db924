//! A simulated cluster: the real state and the real planner, with fake agents and a fake clock.
//!
//! `goldens` runs the scripts in this directory and compares their output. `properties` runs random
//! histories and checks the invariants after every step.

mod agents;
mod anti_affinity;
mod assignments;
mod autoscale;
mod batches;
mod clock_jumps;
mod disks;
mod goldens;
mod history;
mod holders;
mod jobs;
mod loads;
mod managers;
mod namespaces;
mod nodes;
mod operations;
mod placement_properties;
mod planning;
mod properties;
mod protection;
mod protection_changes;
mod releases;
mod retries;
mod rounds;
mod route_handover;
mod routes;
mod runs;
mod script;
mod shapes;
mod show;
mod specs;
mod verdicts;
mod words;
mod workloads;
mod world;
