//! The simulator's interface to a node: packets and time go in, and actions come out.

/// One node's state machine. Nodes are identified by number, and time is in microseconds.
pub trait Machine {
    type Packet: Packet;

    fn receive(
        &mut self,
        now: u64,
        from: usize,
        packet: Self::Packet,
        actions: &mut Vec<Action<Self::Packet>>,
    );
    fn kernel_answered(&mut self, now: u64, node: usize, actions: &mut Vec<Action<Self::Packet>>);
    fn wake(&mut self, now: u64, actions: &mut Vec<Action<Self::Packet>>);
    fn wake_at(&self) -> u64;
    /// Changes the node's own state, which it then disseminates.
    fn change(&mut self, now: u64, actions: &mut Vec<Action<Self::Packet>>);
}

pub trait Packet {
    fn bytes(&self) -> usize;
    /// Returns whether the packet is sent over TCP, if the protocol uses it.
    fn reliable(&self) -> bool {
        false
    }
}

#[derive(Debug)]
pub enum Action<P> {
    Send { to: usize, packet: P },
    AskKernel(usize),
    Notify(MemberEvent),
}

/// A change in a node's view of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberEvent {
    Suspect(usize),
    Dead(usize),
    Alive(usize),
    Changed(usize),
}
