//! Derives cluster events from published states, buffers them and serves them to subscribers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use swarmr_api_types::Event;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::changes::{TASK, differences};
use crate::daemon::Control;

/// Number of events buffered for clients that request past events or read slowly.
const OBJECTS_KEPT: usize = 1024;
/// Number of task events buffered. They have their own buffer, so that they do not evict the
/// others.
const TASKS_KEPT: usize = 2048;
/// Comparing states uses at most 1/`SHARE` of one CPU.
const SHARE: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);

/// A buffer of the latest events.
#[derive(Debug, Default)]
pub struct EventHub {
    kept: Mutex<Kept>,
    /// The sequence number of the next event.
    next: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Kept {
    objects: VecDeque<Numbered>,
    tasks: VecDeque<Numbered>,
}

/// An event with its sequence number and its steady time.
type Numbered = (u64, Arc<Event>, Timestamp);

impl EventHub {
    fn publish(&self, events: Vec<Event>, steady: impl Fn(&Event) -> Timestamp) {
        let mut kept = self.kept();
        let mut next = *self.next.borrow();
        for event in events {
            let (events, most) = match event.kind == TASK {
                true => (&mut kept.tasks, TASKS_KEPT),
                false => (&mut kept.objects, OBJECTS_KEPT),
            };
            if events.len() == most {
                events.pop_front();
            }
            let at = steady(&event);
            events.push_back((next, Arc::new(event), at));
            next += 1;
        }
        drop(kept);
        self.next.send_replace(next);
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the buffered events from sequence number `number` on, in order.
    fn since(&self, number: u64) -> VecDeque<Numbered> {
        let kept = self.kept();
        let wanted = |events: &VecDeque<Numbered>| {
            let first = events.partition_point(|(it, ..)| *it < number);
            events.range(first..).cloned().collect::<Vec<_>>()
        };
        let mut found = [wanted(&kept.objects), wanted(&kept.tasks)].concat();
        found.sort_unstable_by_key(|(number, ..)| *number);
        found.into()
    }
}

/// A subscriber that reads at its own pace and misses no event that is still buffered.
#[derive(Debug)]
pub struct Reader {
    hub: Arc<EventHub>,
    read: VecDeque<Numbered>,
    next: u64,
    /// The steady time of the event that was taken last.
    at: Timestamp,
    news: watch::Receiver<u64>,
}

impl Reader {
    /// Creates a reader that starts at the oldest buffered event if `with_past` is set, and
    /// otherwise at the next new one.
    pub fn new(hub: Arc<EventHub>, with_past: bool) -> Self {
        let news = hub.next.subscribe();
        let next = if with_past { 0 } else { *news.borrow() };
        Self {
            hub,
            read: VecDeque::new(),
            next,
            at: Timestamp::default(),
            news,
        }
    }

    /// Returns the next event without waiting.
    pub fn take(&mut self) -> Option<Arc<Event>> {
        if self.read.is_empty() {
            self.read = self.hub.since(self.next);
        }
        let (number, event, at) = self.read.pop_front()?;
        (self.next, self.at) = (number + 1, at);
        Some(event)
    }

    /// Waits for the next event. Returns `None` if there will be no more.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        loop {
            self.news.borrow_and_update();
            if let Some(event) = self.take() {
                return Some(event);
            }
            self.news.changed().await.ok()?;
        }
    }

    /// Waits for the next event and returns all events with its timestamp, that is, those of one
    /// change, and their steady time.
    pub(crate) async fn next_moment(&mut self) -> Option<(Vec<Arc<Event>>, Timestamp)> {
        let first = self.next().await?;
        let at = first.time_nano;
        let mut moment = vec![first];
        // Events of one change are published together, so they are all in the `read` buffer
        // already.
        while self
            .read
            .front()
            .is_some_and(|(_, event, _)| event.time_nano == at)
        {
            moment.extend(self.take());
        }
        Some((moment, self.at))
    }
}

/// Returns the steady time of an event between two states. If the clock jumped between them, the
/// event's time may be on the scale of either.
fn steady_time(event: &Event, former: &State, state: &State) -> Timestamp {
    let at = Timestamp(event.time_nano);
    let between = former.steady_clock()..=state.steady_clock();
    let before_jump = Some(former.to_steady_time(at)).filter(|it| between.contains(it));
    before_jump.unwrap_or_else(|| state.to_steady_time(at))
}

/// Converts every state that is published after this call into events, until `shutdown`.
pub fn follow(
    hub: Arc<EventHub>,
    control: Arc<dyn Control>,
    shutdown: CancellationToken,
) -> impl Future<Output = ()> + Send {
    let mut states = control.watch_state();
    let mut former = states.borrow_and_update().clone();
    // A starting manager replays its log, and those old changes must not become events.
    let (started, start) = (control.now(), Instant::now());
    let followed = async move {
        while states.changed().await.is_ok() {
            let state = states.borrow_and_update().clone();
            let began = Instant::now();
            let mut events = differences(&former, &state, TASKS_KEPT);
            // The clock may have been set back since the start.
            let running = i64::try_from(start.elapsed().as_nanos()).unwrap_or(i64::MAX);
            let started = started.min(control.cluster_time(&state) + Nanos(-running));
            events.retain(|event| event.time_nano >= started.0);
            if !events.is_empty() {
                hub.publish(events, |event| steady_time(event, &former, &state));
            }
            former = state;
            let pause = (began.elapsed() * SHARE).max(SHORTEST_PAUSE);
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

    fn times(reader: &mut Reader) -> Vec<i64> {
        std::iter::from_fn(|| reader.take())
            .map(|event| event.time_nano)
            .collect()
    }

    #[test]
    fn a_slow_reader_misses_nothing_that_is_kept() {
        let hub = Arc::new(EventHub::default());
        let steady = |event: &Event| Timestamp(event.time_nano);
        let mut reader = Reader::new(hub.clone(), false);
        hub.publish(vec![event("service", 0)], steady);
        let mut late = Reader::new(hub.clone(), false);
        // Excess task events evict older task events and nothing else.
        let tasks = TASKS_KEPT as i64 + 10;
        hub.publish((1..=tasks).map(|time| event(TASK, time)).collect(), steady);
        hub.publish(vec![event("service", tasks + 1)], steady);
        let kept: Vec<i64> = (11..=tasks + 1).collect();
        assert_eq!(times(&mut reader), [&[0], &kept[..]].concat());
        assert_eq!(times(&mut late), kept);
        assert_eq!(times(&mut Reader::new(hub, true)).len(), kept.len() + 1);
    }
}
