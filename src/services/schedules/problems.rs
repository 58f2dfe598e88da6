//! The problems of a schedule for `drave status`.

use super::ObservedSchedule;
use common::problems::Problem;

impl ObservedSchedule {
    pub fn problems(&self) -> Vec<Problem> {
        let ObservedSchedule { topic, partition, target, figures, .. } = self;
        let mut problems = vec![];
        if self.is_paused {
            let remedy = format!("drave topic set {topic} --reset drave.schedule.paused");
            problems.push(
                Problem::new(format!("schedule {topic} is paused"), "due records are not delivered", remedy)
                    .warning(),
            );
        } else if let Some(obstacle) = &self.obstacle {
            let problem = format!("schedule {topic}-{partition} cannot deliver: {}", obstacle.reason);
            let problem =
                Problem::new(problem, "due records are not delivered", &obstacle.remedy).topic(target);
            problems.push(if self.is_stopped { problem } else { problem.warning() });
        }
        if figures.set_aside > 0 {
            problems.push(Problem::new(
                format!("schedule {topic}-{partition} has set aside {} of its records", figures.set_aside),
                "the target topic rejected these records",
                format!("drave topic set-aside {topic} shows why; then add --resend or --discard"),
            ));
        }
        if self.is_full {
            problems.push(Problem::new(
                format!("schedule {topic}-{partition} is full"),
                "producers are blocked",
                "cancel pending records, or raise drave.schedule.max.records",
            ));
        }
        problems.into_iter().map(|problem| problem.topic(topic)).collect()
    }
}
