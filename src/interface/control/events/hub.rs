//! Derives cluster events from published states, buffers them and serves them to subscribers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarmr_api_types::Event;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::sync::CancellationToken;

use super::changes::{Batch, TASK, differences};
use crate::daemon::Control;

/// Number of events buffered for clients that request past events or read slowly. The events of
/// the latest change are all kept, even if there are more.
const OBJECTS_KEPT: usize = 1024;
/// Number of task events buffered. They have their own buffer, so that they do not evict the
/// others.
const TASKS_KEPT: usize = 2048;
/// Comparing states uses at most 1/`CPU_SHARE_DIVISOR` of one CPU.
const CPU_SHARE_DIVISOR: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
/// After this many log entries between two comparisons, the pause is at least `FLOOD_PAUSE`. A
/// comparison reads every changed node of the state's trees, and more changes share each of them.
const FLOOD_ENTRIES: u64 = 100;
/// It must stay well below the 200 ms for which a stream holds back the events of containers, or
/// those would overtake older ones, which a client that resumes by time would then miss.
const FLOOD_PAUSE: Duration = Duration::from_millis(100);

/// Maximum number of log entries between two states that are compared on the runtime's own thread.
const SMALL_CHANGE_ENTRIES: u64 = 16;

/// A buffer of the latest events.
#[derive(Debug, Default)]
pub struct EventHub {
    buffered: Mutex<EventBuffers>,
    /// The sequence number of the next event.
    next: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct EventBuffers {
    objects: Buffer,
    tasks: Buffer,
}

#[derive(Debug, Default)]
struct Buffer {
    events: VecDeque<SequencedEvent>,
    /// The sequence number and time of the newest event that was dropped.
    dropped: Option<(u64, Timestamp)>,
}

/// An event with its sequence number and its steady time.
type SequencedEvent = (u64, Arc<Event>, Timestamp);

/// The events whose loss matters to a reader.
#[derive(Debug, Clone, Copy)]
pub struct Interest {
    pub objects: bool,
    pub tasks: bool,
    pub since: Option<Timestamp>,
}

impl EventHub {
    fn publish(&self, batch: Batch, steady: impl Fn(&Event) -> Timestamp) {
        let mut buffered = self.buffered.lock();
        let mut next = *self.next.borrow();
        if let Some(at) = batch.omitted_until {
            // The buffered events are older than the omitted ones, and would hide the gap.
            buffered.tasks.events.clear();
            buffered.tasks.dropped = Some((next, at));
            next += 1;
        }
        let mut objects = 0;
        for event in batch.events {
            objects += usize::from(event.kind != TASK);
            let buffer = if event.kind == TASK {
                &mut buffered.tasks
            } else {
                &mut buffered.objects
            };
            let at = steady(&event);
            buffer.events.push_back((next, Arc::new(event), at));
            next += 1;
        }
        buffered.tasks.keep_latest(TASKS_KEPT);
        if objects > 0 {
            buffered.objects.keep_latest(OBJECTS_KEPT.max(objects));
        }
        // Readers rely on the number and the buffers changing together.
        self.next.send_replace(next);
    }
}

impl Buffer {
    fn keep_latest(&mut self, limit: usize) {
        let excess = self.events.len().saturating_sub(limit);
        if let Some((number, event, _)) = self.events.drain(..excess).next_back() {
            self.dropped = Some((number, Timestamp(event.time_nano)));
        }
    }
}

impl EventBuffers {
    /// Returns the buffered events from sequence number `number` on, in order.
    fn since(&self, number: u64) -> VecDeque<SequencedEvent> {
        let unread = |Buffer { events, .. }: &Buffer| {
            let first = events.partition_point(|(it, ..)| *it < number);
            events.range(first..).cloned().collect::<Vec<_>>()
        };
        let mut found = [unread(&self.objects), unread(&self.tasks)].concat();
        found.sort_unstable_by_key(|(number, ..)| *number);
        found.into()
    }

    /// Returns the time of the newest dropped event of interest from sequence number `number` on.
    fn dropped_since(&self, number: u64, interest: Interest) -> Option<Timestamp> {
        let objects = self.objects.dropped.filter(|_| interest.objects);
        let tasks = self.tasks.dropped.filter(|_| interest.tasks);
        let dropped = objects.into_iter().chain(tasks);
        let missed = dropped.filter(|(it, at)| *it >= number && Some(*at) >= interest.since);
        missed.map(|(_, at)| at).max()
    }
}

/// A subscriber that reads at its own pace and misses no event that is still buffered.
#[derive(Debug)]
pub struct Reader {
    hub: Arc<EventHub>,
    read: VecDeque<SequencedEvent>,
    /// The sequence number of the first event after those in `read`.
    next: u64,
    /// The steady time of the event that was taken last.
    at: Timestamp,
    published: watch::Receiver<u64>,
    interest: Option<Interest>,
    gap: Option<Timestamp>,
}

impl Reader {
    /// Creates a reader that starts at the oldest buffered event if `with_past` is set, and
    /// otherwise at the next new one.
    pub fn new(hub: Arc<EventHub>, with_past: bool) -> Self {
        let published = hub.next.subscribe();
        let next = if with_past { 0 } else { *published.borrow() };
        Self {
            hub,
            read: VecDeque::new(),
            next,
            at: Timestamp::default(),
            published,
            interest: None,
            gap: None,
        }
    }

    /// Makes a new reader end when it misses an event of interest. Returns the time of the newest
    /// such event that was dropped already.
    pub fn end_at_gap(&mut self, interest: Interest) -> Option<Timestamp> {
        self.interest = Some(interest);
        self.refill()
    }

    /// If the reader has ended at a gap, returns a time that no unread buffered event precedes.
    pub const fn gap(&self) -> Option<Timestamp> {
        self.gap
    }

    /// Fetches the new events. Returns the time of the newest one of interest that was missed.
    fn refill(&mut self) -> Option<Timestamp> {
        let buffered = self.hub.buffered.lock();
        let first = std::mem::replace(&mut self.next, *self.hub.next.borrow());
        self.read = buffered.since(first);
        buffered.dropped_since(first, self.interest?)
    }

    /// Returns the next event without waiting.
    pub fn take(&mut self) -> Option<Arc<Event>> {
        if self.read.is_empty()
            && self.gap.is_none()
            && let Some(dropped) = self.refill()
        {
            let unread = self
                .read
                .drain(..)
                .map(|(_, it, _)| Timestamp(it.time_nano));
            self.gap = unread.chain([dropped]).min();
        }
        let (_, event, at) = self.read.pop_front()?;
        self.at = at;
        Some(event)
    }

    /// Waits for the next event. Returns `None` if there will be no more.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        loop {
            self.published.borrow_and_update();
            let event = self.take();
            if event.is_some() || self.gap.is_some() {
                return event;
            }
            self.published.changed().await.ok()?;
        }
    }

    /// Waits for the next event and returns all events with its timestamp, that is, those of one
    /// change, and their steady time.
    pub(crate) async fn next_batch(&mut self) -> Option<(Vec<Arc<Event>>, Timestamp)> {
        let first = self.next().await?;
        let at = first.time_nano;
        let mut batch = vec![first];
        // Events of one change are published together, so they are all in the `read` buffer
        // already.
        while self
            .read
            .front()
            .is_some_and(|(_, event, _)| event.time_nano == at)
        {
            batch.extend(self.take());
        }
        Some((batch, self.at))
    }
}

/// Returns the steady time of an event between two states. If the clock jumped between them, the
/// event's time may be on the scale of either.
fn steady_time(event: &Event, previous: &State, state: &State) -> Timestamp {
    let at = Timestamp(event.time_nano);
    let between = previous.steady_clock()..=state.steady_clock();
    let before_jump = Some(previous.to_steady_time(at)).filter(|it| between.contains(it));
    before_jump.unwrap_or_else(|| state.to_steady_time(at))
}

/// Returns whether comparing two states costs less than waking another thread for it. Only
/// entries that concern services, tasks or nodes change many objects each.
fn is_small_change(previous: &State, state: &State) -> bool {
    let touched = state.touched();
    let index = previous.index();
    (index..index + SMALL_CHANGE_ENTRIES).contains(&state.index())
        && touched.assignments() <= index
        && (touched.nodes_since(index)).is_some_and(|mut nodes| nodes.next().is_none())
}

/// Converts every state that is published after this call into events, until `shutdown`.
pub fn follow(
    hub: Arc<EventHub>,
    control: Arc<dyn Control>,
    shutdown: CancellationToken,
) -> impl Future<Output = ()> + Send {
    let mut states = control.watch_state();
    let mut latest = states.borrow_and_update().clone();
    // A starting manager replays its log, and those old changes must not become events.
    let started = control.now();
    let start = Instant::now();
    let followed = async move {
        while states.changed().await.is_ok() {
            let state = states.borrow_and_update().clone();
            // The comparison drops the older state, which may free all of it.
            let previous = std::mem::replace(&mut latest, state.clone());
            let is_small = is_small_change(&previous, &state);
            let shortest_pause = if state.index() > previous.index() + FLOOD_ENTRIES {
                FLOOD_PAUSE
            } else {
                SHORTEST_PAUSE
            };
            let hub = hub.clone();
            let control = control.clone();
            let compare = move || {
                let began = Instant::now();
                let mut batch = differences(&previous, &state, TASKS_KEPT);
                // The clock may have been set back since the start.
                let running = i64::try_from(start.elapsed().as_nanos()).unwrap_or(i64::MAX);
                let started = started.min(control.cluster_time(&state) + Nanos(-running));
                batch.events.retain(|event| event.time_nano >= started.0);
                batch.omitted_until = batch.omitted_until.filter(|at| *at >= started);
                if !batch.events.is_empty() {
                    hub.publish(batch, |event| steady_time(event, &previous, &state));
                }
                began.elapsed()
            };
            let took = if is_small {
                compare()
            } else {
                match spawn_blocking(compare)
                    .await
                    .map_err(JoinError::try_into_panic)
                {
                    Ok(took) => took,
                    Err(Ok(panic)) => std::panic::resume_unwind(panic),
                    // The runtime is shutting down.
                    Err(Err(_)) => return,
                }
            };
            let pause = (took * CPU_SHARE_DIVISOR).max(shortest_pause);
            tokio::time::sleep(pause).await;
        }
    };
    async move {
        tokio::select! {
            () = followed => {}
            () = shutdown.cancelled() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str, time_nano: i64) -> Event {
        Event {
            kind: kind.to_owned(),
            time_nano,
            ..Event::default()
        }
    }

    fn steady(event: &Event) -> Timestamp {
        Timestamp(event.time_nano)
    }

    fn publish(hub: &EventHub, events: Vec<Event>) {
        let batch = Batch {
            events,
            omitted_until: None,
        };
        hub.publish(batch, steady);
    }

    fn subscribe(hub: &Arc<EventHub>, tasks: bool, since: Option<i64>) -> (Reader, Option<i64>) {
        let mut reader = Reader::new(hub.clone(), since.is_some());
        let dropped = reader.end_at_gap(Interest {
            objects: true,
            tasks,
            since: since.map(Timestamp),
        });
        (reader, dropped.map(|at| at.0))
    }

    fn times(reader: &mut Reader) -> Vec<i64> {
        std::iter::from_fn(|| reader.take())
            .map(|event| event.time_nano)
            .collect()
    }

    #[test]
    fn slow_reader_receives_all_buffered_events() {
        let hub = Arc::new(EventHub::default());
        let mut reader = Reader::new(hub.clone(), false);
        publish(&hub, vec![event("service", 0)]);
        let mut late = Reader::new(hub.clone(), false);
        // Excess task events evict older task events and nothing else.
        let tasks = TASKS_KEPT as i64 + 10;
        publish(&hub, (1..=tasks).map(|time| event(TASK, time)).collect());
        publish(&hub, vec![event("service", tasks + 1)]);
        let buffered: Vec<i64> = (11..=tasks + 1).collect();
        assert_eq!(times(&mut reader), [&[0], &buffered[..]].concat());
        assert_eq!(times(&mut late), buffered);
        assert_eq!(times(&mut Reader::new(hub, true)).len(), buffered.len() + 1);
    }

    #[test]
    fn a_reader_ends_when_it_misses_an_event_of_interest() {
        let hub = Arc::new(EventHub::default());
        let (mut all, _) = subscribe(&hub, true, None);
        let (mut without_tasks, _) = subscribe(&hub, false, None);
        let batch = Batch {
            events: vec![event("service", 1), event(TASK, 3)],
            omitted_until: Some(Timestamp(2)),
        };
        hub.publish(batch, steady);
        assert_eq!((times(&mut all), all.gap()), (vec![], Some(Timestamp(1))));
        assert_eq!(
            (times(&mut without_tasks), without_tasks.gap()),
            (vec![1, 3], None)
        );
        let (mut resumed, dropped) = subscribe(&hub, true, Some(1));
        assert_eq!((times(&mut resumed), dropped), (vec![1, 3], Some(2)));
        assert_eq!(resumed.gap(), None);
        assert_eq!(subscribe(&hub, true, Some(3)).1, None);
    }

    #[test]
    fn one_large_change_of_objects_ends_only_slow_readers() {
        let hub = Arc::new(EventHub::default());
        let [mut fast, mut slow] = [(); 2].map(|()| subscribe(&hub, false, None).0);
        publish(&hub, vec![event("service", 1); 2 * OBJECTS_KEPT]);
        assert_eq!(times(&mut fast).len(), 2 * OBJECTS_KEPT);
        publish(&hub, vec![event("service", 2)]);
        assert_eq!((times(&mut fast), fast.gap()), (vec![2], None));
        assert_eq!((times(&mut slow), slow.gap()), (vec![], Some(Timestamp(1))));
    }
}
