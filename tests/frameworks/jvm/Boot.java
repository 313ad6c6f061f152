package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.web.servlet.ServletRegistrationBean;
import org.springframework.context.annotation.Bean;

@SpringBootApplication
public class Boot {
    @Bean
    ServletRegistrationBean<Visits> visits() {
        return new ServletRegistrationBean<>(new Visits(), "/*");
    }

    public static void main(String[] args) {
        SpringApplication.run(Boot.class, args);
    }
}
