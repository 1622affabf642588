import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.logging.Level;
import java.util.logging.Logger;
import javax.security.auth.login.FailedLoginException;
import org.apache.catalina.Context;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.startup.Tomcat;

/** A servlet in Tomcat that responds to each bad request with a 4xx status, and logs the exception. */
public class Shop extends HttpServlet {
    private static final Logger LOG = Logger.getLogger(Shop.class.getName());

    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) throws IOException {
        try {
            if (request.getRequestURI().equals("/order")) {
                Integer.parseInt(request.getParameter("quantity"));
            } else if (request.getRequestURI().equals("/login") && !"right".equals(request.getParameter("code"))) {
                throw new FailedLoginException("Bad credentials");
            }
            response.getWriter().print("ok");
        } catch (NumberFormatException error) {
            LOG.log(Level.SEVERE, "Request processing failed", new IllegalArgumentException("Invalid order", error));
            response.sendError(HttpServletResponse.SC_BAD_REQUEST);
        } catch (FailedLoginException error) {
            LOG.log(Level.SEVERE, "Authentication failed", error);
            response.sendError(HttpServletResponse.SC_UNAUTHORIZED);
        }
    }

    public static void main(String[] arguments) throws LifecycleException {
        Tomcat tomcat = new Tomcat();
        tomcat.setBaseDir("/tmp");
        tomcat.setPort(8080);
        tomcat.getConnector();
        Context context = tomcat.addContext("", null);
        Tomcat.addServlet(context, "shop", new Shop());
        context.addServletMapping("/", "shop");
        tomcat.start();
        tomcat.getServer().await();
    }
}
