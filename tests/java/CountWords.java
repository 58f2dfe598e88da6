import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Repartitioned;

/**
 * Counts the records of each key in the topic {@code words}, exactly once, and writes every new count to {@code counts}.
 *
 * <p>Arguments: bootstrap servers, group protocol, state directory. With {@code -Drepartition=true}, the records pass
 * through a repartition topic. With {@code -Dclose=true}, SIGTERM closes the application cleanly.
 * {@code -Dclient=FILE} names a properties file with further settings, such as a login.
 */
public final class CountWords {
    public static void main(String[] args) throws InterruptedException, IOException {
        Properties config = new Properties();
        if (System.getProperty("client") != null) {
            config.putAll(Utils.loadProps(System.getProperty("client")));
        }
        config.put(StreamsConfig.APPLICATION_ID_CONFIG, "count-words");
        config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        config.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, args[1]);
        config.put(StreamsConfig.STATE_DIR_CONFIG, args[2]);
        config.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        config.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        config.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        config.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        if (args[1].equals("classic")) {
            // The tasks of a killed instance move to the next one soon. In a streams group, the broker decides.
            config.put(StreamsConfig.consumerPrefix("session.timeout.ms"), 6000);
        }
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> words = builder.stream("words");
        if (Boolean.getBoolean("repartition")) {
            config.put(StreamsConfig.REPARTITION_PURGE_INTERVAL_MS_CONFIG, 100);
            words = words.repartition(Repartitioned.as("shuffled"));
        }
        words.groupByKey()
            .count()
            .toStream()
            .mapValues(String::valueOf)
            .to("counts", Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        if (Boolean.getBoolean("close")) {
            Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        }
        streams.start();
        Thread.currentThread().join();
    }
}
