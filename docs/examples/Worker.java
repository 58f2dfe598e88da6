import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Worker {
    public static void main(String[] args) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", "localhost:9092");
        settings.put("group.id", "workers");
        settings.put("share.acknowledgement.mode", "explicit");
        settings.put("share.acquire.mode", "record_limit");
        settings.put("max.poll.records", 10);
        settings.put("max.poll.interval.ms", 1_800_000); // As long as the queue's lock.
        StringDeserializer text = new StringDeserializer();
        try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(settings, text, text)) {
            consumer.subscribe(List.of("jobs"));
            while (true) {
                for (ConsumerRecord<String, String> job : consumer.poll(Duration.ofSeconds(1))) {
                    consumer.acknowledge(job, work(job.value()));
                }
            }
        }
    }

    static AcknowledgeType work(String path) {
        try {
            System.out.println(path + " " + Files.readAllBytes(Path.of(path)).length);
            return AcknowledgeType.ACCEPT;
        } catch (NoSuchFileException missing) {
            return AcknowledgeType.RELEASE; // The file may come later.
        } catch (IOException unreadable) {
            return AcknowledgeType.REJECT;
        }
    }
}
